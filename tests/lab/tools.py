"""Programs from conda-forge, where the distributions lack the versions that tests need."""

import shutil
from pathlib import Path

from programs import execute

PACKAGES = {
    "gitea": "gitea",
    "postgresql-17": "postgresql=17",
    "postgresql-18": "postgresql=18",
    "python-3.13": "python=3.13",
    # The first version with `serve s3`.
    "rclone": "rclone>=1.65",
    "docker-compose": "docker-compose>=5,<6",
}


class MissingTool(Exception):
    """This machine cannot get a program that a test needs."""


class Tools:
    def __init__(self, folder: Path) -> None:
        self.folder = folder

    def prefix(self, name: str) -> Path:
        """Installs a package unless it is there, and returns the directory that has its `bin`."""
        prefix = self.folder / name
        if not prefix.exists():
            if shutil.which("micromamba") is None:
                raise MissingTool(f"it needs {name} from conda-forge; install micromamba")
            options = ("--yes", "--quiet", "--root-prefix", self.folder / "mamba", "--prefix", prefix)
            execute("micromamba", "create", *options, "--channel", "conda-forge", PACKAGES[name])
        return prefix
