#!/usr/bin/env python3
"""Builds Dockerfiles with Fizz and with `docker buildx build`, and compares the files and the settings of the images.

    sudo tests/differential/builds.py target/debug/fizz

It needs Docker 23 or later, with buildx. The last line counts the builds: `N passed, N failed`.
"""

import hashlib
import io
import json
import re
import sys
import tarfile
from pathlib import Path

sys.dont_write_bytecode = True
from machine import IMAGE, Machine, start_machine

SETTINGS = "Cmd Entrypoint Env ExposedPorts Healthcheck Labels Shell StopSignal User Volumes WorkingDir".split()

# The base image stands in for those of all languages. Each of its tools writes its arguments, the variables that begin with
# APP_, and the files that it sees.
TOOLCHAIN = f"""FROM {IMAGE}
COPY --chmod=755 <<'EOF' /usr/local/bin/tool
#!/bin/sh
mkdir -p out
{{ echo "$0 $*"; id; env | grep ^APP_ | sort
  find . -type f ! -path './out/*' | sort | xargs -r md5sum; }} >>"out/${{0##*/}}"
EOF
RUN for it in npm pnpm yarn pip uv poetry go bundle rails cargo mvn composer dotnet; do ln -s tool /usr/local/bin/$it; done
"""

CONTEXT = """package.json package-lock.json tsconfig.json pnpm-lock.yaml yarn.lock requirements.txt pyproject.toml uv.lock
go.mod go.sum Gemfile Gemfile.lock Cargo.toml pom.xml composer.json .env .git/HEAD README.md src/main.txt src/lib/util.txt
src/main.test.txt src.txt public/index.html public/grün.txt apps/web/package.json apps/web/page.txt apps/api/package.json
packages/ui/package.json node_modules/left/index.js node_modules/keep/index.js log/old.log log/.keep bin/start""".split()


def read_cases() -> dict[str, dict[str, str]]:
    """The files of each case. `build.json` has the keys of `build:`."""
    parts = re.split(r"^=== (\S+) (\S+)\n", Path(__file__).with_name("dockerfiles.txt").read_text(), flags=re.M)
    cases: dict[str, dict[str, str]] = {}
    for case, file, text in zip(parts[1::3], parts[2::3], parts[3::3]):
        cases.setdefault(case, {})[file] = text
    return cases


def write_context(folder: Path, files: dict[str, str]) -> None:
    for name, text in ({name: f"content of {name}\n" for name in CONTEXT} | files).items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(text)
    (folder / "bin/start").chmod(0o4750)
    (folder / "current").symlink_to("src")
    (folder / "empty").mkdir()
    (folder / "large").write_bytes(bytes(range(251)) * 4000)
    with tarfile.open(folder / "assets.tar.gz", "w:gz") as archive:
        archive.add(folder / "public", "assets")


def describe_image(machine: Machine, image: str) -> dict[str, object]:
    config = machine.get(f"/images/{image}/json")["Config"]
    description: dict[str, object] = {key: config.get(key) or None for key in SETTINGS}
    container = machine.run(machine.dir, "docker", "create", image, "true").stdout.strip()
    with tarfile.open(fileobj=io.BytesIO(machine.request(f"/containers/{container}/export"))) as archive:
        for file in archive:
            content = hashlib.sha256(archive.extractfile(file).read()).hexdigest() if file.isfile() else file.linkname
            description[f"/{file.name}"] = (file.type, oct(file.mode), file.uid, file.gid, content)
    return description


def compare_case(machine: Machine, name: str, files: dict[str, str]) -> list[str]:
    build = json.loads(files.pop("build.json", "{}"))
    folder = machine.dir / name
    write_context(folder / "context", files)
    service = {"image": f"fizz/{name}", "build": {"context": "context"} | build}
    (folder / "compose.yaml").write_text(json.dumps({"services": {"app": service}}))
    options = [f"--build-arg={key}={value}" for key, value in build.get("args", {}).items()]
    options += [f"--target={build.get('target', '')}", f"--file=context/{build.get('dockerfile', 'Dockerfile')}"]
    built = machine.run(folder, machine.lab.fizz, "build", check=False)
    if built.returncode:
        return [built.stderr]
    machine.run(folder, "docker", "buildx", "build", "--no-cache", "--load", f"--tag=buildx/{name}", *options, "context")
    own, other = (describe_image(machine, f"{tool}/{name}") for tool in ("fizz", "buildx"))
    return [f"{key}: buildx {other.get(key)}, Fizz {own.get(key)}" for key in own | other if own.get(key) != other.get(key)]


def main() -> int:
    cases = read_cases()
    failed = 0
    with start_machine(Path(sys.argv[1]).resolve(), in_cluster=False) as machine:
        (machine.dir / "Dockerfile").write_text(TOOLCHAIN)
        machine.run(machine.dir, *"docker buildx build --load -t toolchain:1 -f Dockerfile busybox/tmp".split())
        for name, files in cases.items():
            differences = compare_case(machine, name, files)
            print(name, "DIFFERS" if differences else "ok", *differences, sep="\n  " if differences else " ", flush=True)
            failed += bool(differences)
    print(f"{len(cases) - failed} passed, {failed} failed")
    return bool(failed)


if __name__ == "__main__":
    sys.exit(main())
