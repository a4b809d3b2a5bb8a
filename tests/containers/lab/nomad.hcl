# The settings of the Nomad server and its clients. They keep Nomad from looking for anything outside
# the lab: updates, Consul, Vault or a cloud's metadata service.
disable_update_check = true

consul {
  auto_advertise   = false
  server_auto_join = false
  client_auto_join = false
}

client {
  network_interface = "eth0"
  cpu_total_compute = 2000 # MHz; some virtual machines don't report their speed
  options = {
    "fingerprint.denylist" = "env_aws,env_azure,env_digitalocean,env_gce,consul,vault"
    "driver.allowlist"     = "docker"
  }
}

plugin "docker" {
  config {
    gc {
      image = false # there is no registry to pull a deleted image from
    }
  }
}
