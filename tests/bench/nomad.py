"""Nomad on the nodes of a lab: the settings of its agents, and the job that corresponds to a Compose file."""

from pathlib import Path

from service_lab import PROJECT

HTTP_PORT = 4646
SERF_PORT = 4648
RPC_PORT = 4647
# These would ask a cloud's metadata service, Consul or Vault.
OUTSIDE_FINGERPRINTERS = ("env_aws", "env_azure", "env_digitalocean", "env_gce", "consul", "vault")
# Nomad requires reservations. With these, any node has room for any number of the bench's containers.
NODE_MHZ = 1_000_000
TASK_RESOURCES = {"CPU": 1, "MemoryMB": 10, "MemoryMaxMB": 256}


def agent_settings(address: str, servers: list[str], data: Path, engine_socket: Path) -> str:
    """The settings of the agent at this address. It runs containers, is a server if listed, and asks only the lab."""
    is_server = address in servers
    server = f"""
        server {{
          enabled          = true
          bootstrap_expect = {len(servers)}
          server_join {{
            retry_join     = [{", ".join(f'"{it}:{SERF_PORT}"' for it in servers)}]
            retry_interval = "1s"
          }}
          default_scheduler_config {{
            scheduler_algorithm             = "spread"
            memory_oversubscription_enabled = true
          }}
        }}
    """
    return f"""
        data_dir             = "{data}"
        bind_addr            = "{address}"
        log_level            = "WARN"
        disable_update_check = true
        consul {{
          auto_advertise   = false
          server_auto_join = false
          client_auto_join = false
        }}
        client {{
          enabled           = true
          servers           = [{", ".join(f'"{it}:{RPC_PORT}"' for it in servers)}]
          network_interface = "eth0"
          cpu_total_compute = {NODE_MHZ}
          options = {{
            "fingerprint.denylist" = "{",".join(OUTSIDE_FINGERPRINTERS)}"
            "driver.allowlist"     = "docker"
          }}
        }}
        plugin "docker" {{
          config {{
            endpoint               = "unix://{engine_socket}"
            disable_log_collection = true
            gc {{
              image = false
            }}
          }}
        }}
        {server if is_server else ""}
    """


def job(services: dict[str, dict]) -> dict:
    """A job with a group for each of the bench's Compose services, in the format of Nomad's API."""
    groups = [task_group(name, service) for name, service in services.items()]
    return {"Job": {"ID": PROJECT, "Type": "service", "TaskGroups": groups}}


def task_group(name: str, service: dict) -> dict:
    """Nomad has no overlay networks and no `order: start-first`, so these two keys have no counterpart."""
    update = service["deploy"]["update_config"]
    program, *arguments = service["command"]
    task = {
        "Name": name,
        "Driver": "docker",
        "Config": {"image": service["image"], "command": program, "args": arguments, "labels": [service["labels"]]},
        "Env": service["environment"],
        "Resources": TASK_RESOURCES,
        "LogConfig": {"Disabled": True, "MaxFiles": 1, "MaxFileSizeMB": 1},
    }
    return {
        "Name": name,
        "Count": service["deploy"]["replicas"],
        "Update": {
            "MaxParallel": update["parallelism"],
            "HealthCheck": "task_states",
            "MinHealthyTime": int(update["monitor"].removesuffix("s")) * 10**9,
        },
        "EphemeralDisk": {"SizeMB": 10},
        "Tasks": [task],
    }
