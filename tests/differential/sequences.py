"""Draws a project and a sequence of commands from a seed."""

import random
from dataclasses import dataclass

from machine import IMAGE

# `migrate` ends by itself, `debug` has a profile, and `extra` is only in the second file.
SERVICES = ("db", "migrate", "web", "worker", "debug", "extra")

# The weight of each verb, and its options with their probabilities.
VERBS = {
    "up": (5, {"--no-deps": 0.3, "--force-recreate": 0.15, "--no-recreate": 0.1, "--remove-orphans": 0.2, "-V": 0.05}),
    "create": (1, {"--force-recreate": 0.2}),
    "stop": (3, {}),
    "start": (3, {}),
    "restart": (3, {"--no-deps": 0.3}),
    "kill": (1.5, {"--remove-orphans": 0.3}),
    "rm": (2, {"--stop": 0.5, "--volumes": 0.3}),
    "down": (2, {"--volumes": 0.5, "--remove-orphans": 0.3}),
    "pause": (0.7, {}),
    "unpause": (0.5, {}),
    "scale": (1, {"--no-deps": 0.3}),
    "run": (1, {"--no-deps": 0.4}),
}
ALWAYS = {"up": ["-d"], "rm": ["-f"], "run": ["--rm", "-T"]}
WITHOUT_FILE = ("stop", "start", "restart", "kill", "rm", "down", "pause", "unpause")


@dataclass(frozen=True)
class Command:
    before: tuple[str, ...]
    verb: str
    options: tuple[str, ...]
    services: tuple[str, ...]
    operands: tuple[str, ...]

    def words(self, project: str) -> list[str]:
        return [word.replace("PROJECT", project) for word in (*self.before, self.verb, *self.options, *self.operands)]


@dataclass
class Sequence:
    files: dict[str, dict]
    commands: list[Command]

    def definition(self, service: str) -> dict:
        return self.files["compose.yaml"]["services"].get(service) or self.files["extra.yaml"]["services"].get(service, {})


def draw_sequence(seed: int, length: int) -> Sequence:
    draw = random.Random(seed)
    files = draw_files(draw)
    names = [name for name in SERVICES if any(name in file["services"] for file in files.values())]
    first = draw_command(draw, names, "up" if draw.random() < 0.9 else None)
    commands = [first]
    while len(commands) < length:
        is_paused = commands[-1].verb == "pause" and draw.random() < 0.6
        commands.append(draw_command(draw, names, "unpause" if is_paused else None))
    return Sequence(files, commands)


def draw_files(draw: random.Random) -> dict[str, dict]:
    chance = lambda probability: draw.random() < probability
    idle = {"image": IMAGE, "command": ["sleep", "9999"], "stop_signal": "SIGKILL"}
    service = lambda **keys: idle | keys | ({"restart": "unless-stopped"} if chance(0.5) else {})
    db = service(volumes=["data:/data"], networks=["default", "shared"] if chance(0.4) else ["default"])
    on_db = {"condition": "service_started", "restart": chance(0.3)}
    if chance(0.3):
        db["healthcheck"] = {"test": ["CMD", "true"], "interval": "1s"}
        on_db["condition"] = "service_healthy"
    web = service(depends_on={"db": on_db}, scale=draw.choice([1, 1, 2]))
    services = {"db": db, "web": web}
    if chance(0.3):
        services["migrate"] = idle | {"command": ["true"], "depends_on": ["db"]}
        web["depends_on"]["migrate"] = {"condition": "service_completed_successfully"}
    if chance(0.5):
        services["worker"] = service(volumes=["/scratch"], depends_on=["web"] if chance(0.5) else [])
    services["debug"] = service(profiles=["debug"], volumes=["dumps:/dumps"], depends_on=["db"] if chance(0.5) else [])
    networks = {"shared": {"name": "${COMPOSE_PROJECT_NAME}-shared"}}
    main = {"services": services, "volumes": {"data": {}, "dumps": {}}, "networks": networks}
    changed = {draw.choice(["db", "web"]): {"environment": {"MODE": "extra"}}} if chance(0.6) else {}
    extra = {"services": changed | {"extra": service(volumes=["more:/more"])}, "volumes": {"more": {}}}
    return {"compose.yaml": main, "extra.yaml": extra}


def draw_command(draw: random.Random, names: list[str], verb: str | None) -> Command:
    verb = verb or draw.choices(list(VERBS), [weight for weight, _ in VERBS.values()])[0]
    before = ["--profile", "debug"] if draw.random() < 0.25 else []
    if draw.random() < 0.25:
        before += ["-f", "compose.yaml", "-f", "extra.yaml"]
    elif verb in WITHOUT_FILE and draw.random() < 0.1:
        before = ["-p", "PROJECT"]
    if draw.random() < 0.03 and verb != "run":
        before.append("--dry-run")
    options = [option for option, probability in VERBS[verb][1].items() if draw.random() < probability]
    if "--no-recreate" in options:
        options = [option for option in options if option not in ("--force-recreate", "-V")]
    known = [name for name in names if name != "extra" or "extra.yaml" in before]
    services = draw.sample(known, draw.choice([0, 0, 1, 1, 1, 2]))
    operands = services
    if verb == "scale":
        services, operands = ["web"], [f"web={draw.choice([1, 2, 3])}"]
    elif verb == "run":
        services = [draw.choice(known)]
        operands = [*services, "true"]
    return Command(tuple(before), verb, (*ALWAYS.get(verb, []), *options), tuple(services), tuple(operands))
