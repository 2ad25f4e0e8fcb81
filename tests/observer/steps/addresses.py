"""A floating address in front of the site."""

from judge import Violation
from shop import Shop
from table import ROLES, step


@step(2, on="shop", needs=("cluster", "address"), node=ROLES, then=("stay", "move", "remove"))
def floating_address(shop: Shop, node: str, then: str) -> None:
    """Adds the address unless it exists. It stays for the later steps, unless this one removes it."""
    name = shop.nodes[node]
    address = shop.lab.floating_address()
    with shop.exposed():
        if not shop.fizz.query("address", "ls"):
            shop.fizz.must("address", "add", address)
        result = shop.fizz.must("address", "move", address, name)
        if not shop.has_fault and (nodes := holders(shop, address)) != [name]:
            raise Violation(5, f"`{result.command}` succeeded, but these nodes have the address: {nodes}")
        if then == "move":
            shop.fizz.must("address", "move", address)
        if then == "remove":
            shop.fizz.must("address", "rm", address)
    if then == "remove":
        shop.judge.expect(5, lambda: not holders(shop, address), f"{address} is removed, but a node still has it")
        return
    shop.judge.expect(4, lambda: len(holders(shop, address)) == 1, f"not exactly one node has {address}")
    shop.judge.expect(4, lambda: is_served(shop, address), f"the site does not answer at {address}")


def holders(shop: Shop, address: str) -> list[str]:
    nodes = (node for node in shop.fizz.nodes if node not in shop.lab.off)
    return [node for node in nodes if shop.lab.on(node, "ip", "-o", "address", "show", "to", address, check=False).stdout]


def is_served(shop: Shop, address: str) -> bool:
    return shop.customer.read("orders", address) is not None
