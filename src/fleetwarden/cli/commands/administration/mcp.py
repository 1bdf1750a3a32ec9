"""`mcp`: serve the Model Context Protocol on standard input and output."""

from importlib.util import find_spec

from fleetwarden.cli.context import Call, connected
from fleetwarden.domain.errors import Misconfigured
lazy from fleetwarden.mcp_server import create_server


@connected
def mcp(call: Call) -> None:
    """Let an AI assistant read the fleet and propose actions, over MCP.

    It acts under the given token's role, never uses the local admin token, and cannot approve.
    """
    if find_spec("mcp") is None:
        raise Misconfigured("the MCP SDK is not installed", hint="pip install 'fleetwarden[mcp]'")
    if not call.has_token:
        create = call.command("token create assistant --role operator")
        raise Misconfigured("the MCP server needs its own token", hint=f"run {create}, and set FLEET_TOKEN")
    create_server(call.plane).run()
