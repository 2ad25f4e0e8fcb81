"""The public API of a release, in a form that can be stored, so that the release need not be built again."""

import json
import zlib
from dataclasses import asdict, dataclass
from pathlib import Path

from public_api import Entry, PublicApi

# Without a header, like the other files in tests/released.
DEFLATE = -zlib.MAX_WBITS


@dataclass
class Release:
    # The entries that are not hidden, by path.
    promised: dict[str, Entry]
    # The paths by which their signatures name types.
    names: list[str]

    @classmethod
    def describe(cls, folder: Path, previous: "Release") -> "Release":
        """The release that follows `previous`. It promises all that the previous one did."""
        api = previous.successor(folder)
        return cls({path: entry for path, entry in api.entries.items() if not entry.is_hidden}, sorted(api.names.values()))

    @classmethod
    def read(cls, file: Path) -> "Release":
        stored = json.loads(zlib.decompress(file.read_bytes(), DEFLATE))
        return cls({path: Entry(**entry) for path, entry in stored["promised"].items()}, stored["names"])

    def successor(self, folder: Path) -> PublicApi:
        """The API in a folder, with the names that its types have in this release."""
        return PublicApi(folder, set(self.names), self.promised)

    def write(self, file: Path) -> None:
        compressor = zlib.compressobj(wbits=DEFLATE)
        file.write_bytes(compressor.compress(json.dumps(asdict(self)).encode()) + compressor.flush())
