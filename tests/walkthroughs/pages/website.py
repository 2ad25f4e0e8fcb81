"""website.md, on a standalone node, with Pebble as Let's Encrypt."""

from internet import serve_certificates, serve_images
from machines import Machines, wait_until
from reader import Reader


def follow(reader: Reader, machines: Machines) -> None:
    machines.start_with_internet(1)
    serve_images(machines, "nginx:alpine")
    reader.note("steps 1 and 2: the lab has no DNS provider and no firewall")
    serve_certificates(machines, "www.example.com", machines.address("a"))
    visitor = machines.internet

    reader.run("a", "fizz cert account")
    machines.write("a", "compose.yaml", reader.file("name: site"))
    reader.run("a", "fizz up")
    assert {"ordering", "valid"} & set(reader.run("a", "fizz cert ls").split())
    wait_until("the certificate is valid", lambda: "valid" in reader.repeat("a", "fizz cert ls").split())
    assert "Welcome to nginx" in reader.run(visitor, "curl")
    headers = reader.run(visitor, "curl")
    assert " 308 " in headers and "https://www.example.com/" in headers, headers
    assert "www.example.com" in reader.run_mention("a", "fizz http ls")

    reader.run_mention("a", "fizz down")
    assert not machines.ask("a", "ls")
    reader.repeat("a", "fizz up")
    assert "Welcome to nginx" in reader.repeat(visitor, "curl https")
    assert (machines.dir / "pebble/pebble.log").read_text().count("Added order") == 1, "the certificate was not reused"
