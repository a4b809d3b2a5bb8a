# From the repository root: docker build -t shop -f contrib/kubewitness/example/Dockerfile .
FROM golang:1.27 AS build
WORKDIR /src
COPY go.mod go.sum ./
COPY *.go ./
COPY internal internal
COPY raftfsm raftfsm
COPY cmd/distlock cmd/distlock
# contrib/go.work builds the program against the library in this checkout.
COPY contrib contrib
# The workspace also lists this module.
COPY examples/recipes/clientgo examples/recipes/clientgo
RUN CGO_ENABLED=0 go build -C contrib/kubewitness -o /shop ./example
RUN CGO_ENABLED=0 go build -o /distlock ./cmd/distlock

# This image has no shell or other tools. Its nonroot user has UID 65532.
FROM gcr.io/distroless/static-debian13:nonroot
COPY --from=build /shop /shop
# The CLI is for "kubectl exec" and examples/kubernetes/job.yaml.
COPY --from=build /distlock /distlock
USER 65532:65532
# 7950 is for cluster traffic and 8080 for the shop. Keep the SHOP_ADMIN port private.
EXPOSE 7950/tcp 7950/udp 8080/tcp
ENTRYPOINT ["/shop"]
