# From the repository root: docker build -t shop -f examples/http/Dockerfile .
FROM golang:1.27 AS build
WORKDIR /src
COPY go.mod go.sum ./
RUN go mod download
COPY *.go ./
COPY internal internal
COPY raftfsm raftfsm
COPY examples/http examples/http
RUN CGO_ENABLED=0 go build -o /shop ./examples/http
RUN mkdir /data

# This image has no shell or other tools. Its nonroot user has UID 65532.
FROM gcr.io/distroless/static-debian13:nonroot
COPY --from=build /shop /shop
COPY --from=build --chown=65532:65532 /data /data
USER 65532:65532
# 7950 is for cluster traffic and 8080 for the shop. Keep the -status port private.
EXPOSE 7950/tcp 7950/udp 8080/tcp
ENTRYPOINT ["/shop"]
