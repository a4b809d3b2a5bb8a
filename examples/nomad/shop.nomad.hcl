# Three shops on three machines, with in-memory locks and a database as the witness. The image is
# your own, built from examples/service.
#
# Set DSN to your database's address, and PASSWORD to a password for the dashboard. Store them with
# a new secret, and start the job:
#
#   nomad var put nomad/jobs/shop secret="$(openssl rand -base64 32)" dsn="$DSN" password="$PASSWORD"
#   nomad job run -var image=registry.example/shop:1 shop.nomad.hcl
#
# For Prometheus, also store the item "metrics": a password that opens only /metrics.
#
# To update the shops one at a time:
#
#   nomad job run -var image=registry.example/shop:2 shop.nomad.hcl
variable "image" {
  type = string
}

job "shop" {
  update {
    max_parallel = 1
    auto_revert  = true

    # On a new database, /startupz fails for 30s, or for 190s if DISTLOCK_WITNESS_TIMEOUT is 3m.
    healthy_deadline = "5m"
  }

  group "shop" {
    count = 3

    # Static ports also keep the shops on separate machines.
    network {
      port "locks" { static = 7950 } # TCP and UDP
      port "http" { static = 8080 }
      port "admin" { static = 8090 } # the probes, the dashboard and the metrics
    }

    # Nomad unregisters a shop first, so give your proxy time to notice before the signal.
    shutdown_delay = "5s"

    # Nomad lists a shop even while its checks fail, so a proxy must check the shops itself.
    service {
      name     = "shop"
      provider = "nomad"
      port     = "http"
      check { # an update waits for it before it stops the next shop
        type     = "http"
        port     = "admin"
        path     = "/startupz"
        interval = "5s"
        timeout  = "3s"
      }
      check { # only fails if a restart helps
        type     = "http"
        port     = "admin"
        path     = "/livez"
        interval = "5s"
        timeout  = "3s"
        check_restart {
          limit = 6
          grace = "1m"
        }
      }
    }

    task "shop" {
      driver       = "docker"
      kill_timeout = "30s" # longer than the timeout of LeaveWhenDone; the default is 5s

      config {
        image = var.image
        ports = ["locks", "http", "admin"]
      }

      env {
        DISTLOCK_GROUP = "shop"
        DISTLOCK_BIND  = ":7950"
        # Other machines can't reach the container's own address, so advertise the host's.
        DISTLOCK_ADVERTISE = "${NOMAD_HOST_ADDR_locks}"
        SHOP_HTTP          = ":8080"
        SHOP_ADMIN         = ":8090"
      }

      template {
        destination = "secrets/env"
        env         = true
        change_mode = "noop" # by default, a changed variable restarts all shops simultaneously
        data        = <<-END
          {{ with nomadVar "nomad/jobs/shop" }}
          DISTLOCK_SECRET={{ .secret.Value | toJSON }}
          SHOP_DSN={{ .dsn.Value | toJSON }}
          SHOP_ADMIN_PASSWORD={{ .password.Value | toJSON }}
          {{ with .metrics }}SHOP_METRICS_PASSWORD={{ .Value | toJSON }}{{ end }}
          {{ end }}
        END
      }
    }
  }
}
