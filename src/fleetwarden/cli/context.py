"""Per-invocation context: the target plane or folder, the token and the output format.

`connected` adds `--config`, `--url`, `--token` and `--json` to a command, accepted before or after its name. Settings,
the client and the store are created lazily. A data folder's admin token is sent only to the plane that holds that
folder.
"""

import inspect
import json
import os
import sys
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from functools import cached_property
from pathlib import Path
from threading import Event
from typing import Annotated, Any, Concatenate
from urllib.parse import urlsplit

import typer

from fleetwarden.cli import invocation
from fleetwarden.cli.backend import Backend, RemoteBackend, opened
from fleetwarden.cli.client import PlaneClient, quoted
from fleetwarden.cli.terminal import Screen
from fleetwarden.domain.errors import FleetError, Misconfigured, NotFound, Retryable
lazy from fleetwarden._secret_files import read_secret
lazy from fleetwarden.app.settings import Settings, load_settings
lazy from fleetwarden.app.storage.data_dir import (
    RunningPlane,
    database_file,
    kept_token,
    prepare_data_folder,
    refuse_another_folder,
    running_plane,
    system_clock,
)
lazy from fleetwarden.cli.job_token import ActionsToken

ConfigOption = Annotated[
    Path | None,
    typer.Option("--config", metavar="DIR", help="Configuration folder. Default: $FLEET_CONFIG, else ./fleet."),
]
UrlOption = Annotated[
    str | None,
    typer.Option("--url", metavar="URL", help="URL of the plane. Default: $FLEET_URL, else the local plane."),
]
TokenOption = Annotated[
    str | None,
    typer.Option("--token", metavar="TOKEN", help="API token. Default: $FLEET_TOKEN, else the local admin token."),
]
JsonOption = Annotated[bool, typer.Option("--json", help="Print JSON, with times in UTC.")]


class NoPlane(Retryable):
    """The command needs a running plane, and none holds this data folder."""

    code = "no_plane"


class Common:
    """Global options given before the command name."""

    def __init__(self, config: Path | None = None, url: str | None = None, token: str | None = None) -> None:
        self.config, self.url, self.token = config, url, token


class Call:
    """The context of one command invocation."""

    def __init__(
        self,
        *,
        config: Path | None = None,
        url: str | None = None,
        token: str | None = None,
        as_json: bool = False,
        screen: Screen | None = None,
    ) -> None:
        self.config = config
        self.as_json = as_json
        self.screen = screen or Screen.of_terminal()
        self._url, self._token = url, token

    @cached_property
    def settings(self) -> Settings:
        """The settings of this folder.  Raises Misconfigured with every problem."""
        return load_settings(self.config, os.environ)

    @cached_property
    def prefix(self) -> str:
        """The program and global options that suggested commands must start with."""
        return invocation.prefix(config=self.config, url=self._url)

    def command(self, rest: str) -> str:
        """Format a suggested command so that it can be pasted."""
        return f"{self.prefix} {rest}"

    def words(self, text: object) -> str:
        """Rewrite the commands in a server message so that they can be pasted."""
        return invocation.pasteable(str(text or ""), self.prefix)

    def running(self) -> RunningPlane | None:
        """Return the plane that holds this data folder, or None.

        Raises Misconfigured if it runs a different configuration folder than the one requested.
        """
        found = running_plane(self.settings)
        if found is not None and (self.config is not None or os.environ.get("FLEET_CONFIG")):
            refuse_another_folder(self.settings, found)
        return found

    def remote(self) -> PlaneClient | None:
        """Return a client for the plane that was named or that runs here, or None if there is neither.

        Raises Retryable if the process that has locked the data folder has no address (a starting plane, or another
        command).
        """
        url = self._url or os.environ.get("FLEET_URL") or self._setting("fleet_url")
        if url:
            return PlaneClient(url, self._token_for(url))
        running = self.running()
        if running is None:
            return None
        if not running.url:
            raise Retryable(
                f"process {running.pid} on {running.host} holds the data folder and has no address yet",
                hint="the plane is still starting, or another command has the store open: try again in a moment",
            )
        return PlaneClient(running.url, self._token_for(running.url), certificate=self.settings.certificate_file)

    @property
    def names_a_plane(self) -> bool:
        """Whether a URL was given, as opposed to using the local plane."""
        return self._url is not None or bool(os.environ.get("FLEET_URL") or self._setting("fleet_url"))

    @property
    def has_token(self) -> bool:
        """Whether a token was given, as opposed to using the local admin token."""
        return bool(
            self._token
            or os.environ.get("FLEET_TOKEN")
            or self._setting("fleet_token")
            or self._setting("fleet_oidc_audience")
        )

    def remote_if_ready(self) -> PlaneClient | None:
        """As `remote`, with None also for a plane that has no address yet."""
        if not self.names_a_plane:
            running = self.running()
            if running is None or not running.url:
                return None
        return self.remote()

    def plane(self) -> PlaneClient:
        """A client for the plane.  Raises NoPlane."""
        client = self.remote()
        if client is None:
            again = " --from docker (or swarm), with its variables" * self.settings.generated
            raise NoPlane("no plane runs here", hint=f"start one: {self.command('up')}{again}")
        return client

    def versions(self, service: str) -> Mapping[str, Any]:
        """Fetch a service's versions, for the short names of its images. Returns {} on any failure."""
        try:
            return dict(self.plane().get(f"/services/{quoted(service)}/versions"))
        except FleetError:
            return {}

    def _setting(self, name: str) -> str | None:
        value = getattr(self.settings, name)
        return None if value is None else str(getattr(value, "get_secret_value", lambda: value)())

    def _token_for(self, url: str) -> str | Callable[[], str]:
        """Return the explicit token or the CI job's, or else the local admin token if `url` is the local plane."""
        given = self._token or os.environ.get("FLEET_TOKEN")
        if given:
            return given
        try:
            configured = self._setting("fleet_token")
            if configured:
                return self._renewed(configured)
            audience = self._setting("fleet_oidc_audience")
            running = None if audience else self.running()
        except Misconfigured:
            if os.environ.get("FLEET_TOKEN_FILE"):
                raise
            return ""  # no local token; the remote plane will report that one is required
        if audience:
            return ActionsToken(system_clock(), audience, os.environ)
        if running is None or _url_origin(running.url) != _url_origin(url):
            return ""
        return self._setting("fleet_admin_token") or kept_token(self.settings) or ""

    def _renewed(self, token: str) -> Callable[[], str]:
        """Read the token's file for each request, since a platform may replace a short-lived token."""
        file = self.settings.fleet_token_file

        def current() -> str:
            try:
                return token if file is None else read_secret(file)
            except ValueError:
                return token

        return current

    @contextmanager
    def authority(self, *, makes: bool = False) -> Iterator[Backend]:
        """Yield a backend: the running plane, or else its store.

        Raises NotFound if there is no store yet, unless `makes` allows creating one.
        """
        client = self.remote()
        if client is not None:
            yield RemoteBackend(client)
            return
        self.prepare_store(makes=makes)
        with opened(self.settings) as local:
            yield local

    def prepare_store(self, *, makes: bool) -> None:
        """Check that a store exists, or with `makes` prepare its folder. Raises NotFound or Misconfigured."""
        if makes:
            prepare_data_folder(self.settings)
        elif not self.has_store():
            raise NotFound(
                f"no plane runs here, and none has yet: there is no store in {self.settings.fleet_data_dir}",
                hint=f"start one: {self.command('up')}",
            )

    def has_store(self) -> bool:
        """Whether a store appears to exist, judged without opening it."""
        file = database_file(self.settings)
        return file is None or file.exists()

    def progress(self, text: str, *, tone: str = "") -> None:
        """Print a progress line, unless the output is JSON."""
        if not self.as_json:
            self.screen.line(text, indent=2, tone=tone)
            self.screen.flush()

    def repeat(self, step: Callable[[], None], every_s: float) -> None:
        """Run `step` until Ctrl-C. After a first success, it waits for a plane that is restarting."""
        step()
        failing = False
        while True:
            self.screen.flush()
            Event().wait(every_s)
            try:
                step()
                failing = False
            except Retryable as error:
                if not failing:
                    Screen.of_terminal(sys.stderr).line(f"{error.message}; retrying", tone="warn")
                failing = True

    def answer(self, body: Any, words: str) -> None:
        """Print the result as JSON or as one sentence."""
        if self.as_json:
            self.show_json(body)
        else:
            self.screen.line(words, indent=2)

    def show_json(self, body: Any) -> None:
        """Print indented JSON, preserving key order."""
        self.screen.raw(json.dumps(body, indent=2, ensure_ascii=False))


def _url_origin(url: str) -> tuple[str, str | None, int | None]:
    parts = urlsplit(url if "//" in url else f"http://{url}")
    try:
        return parts.scheme, parts.hostname, parts.port
    except ValueError:
        return parts.scheme, parts.hostname, -1


def connected[**P](command: Callable[Concatenate[Call, P], None]) -> Callable[..., None]:
    """Make a command of a function whose first parameter is its Call: adds the options that all commands share."""
    return _with_shared_options(command, _options_with_connection)


def unconnected[**P](command: Callable[Concatenate[Call, P], None]) -> Callable[..., None]:
    """Like `connected`, without the connection options, for commands that never call a plane."""
    return _with_shared_options(command, _options_without_connection)


def _with_shared_options[**P](
    command: Callable[Concatenate[Call, P], None], options: Callable[..., None]
) -> Callable[..., None]:
    own = inspect.signature(command, eval_str=True)
    shared = inspect.signature(options, eval_str=True)
    parameters = [*list(own.parameters.values())[1:], *shared.parameters.values()]

    def run(*, ctx: typer.Context, config: Any, as_json: Any, url: Any = None, token: Any = None, **given: Any) -> None:
        first: Common = ctx.find_object(Common) or Common()
        call = Call(
            config=config or first.config, url=url or first.url, token=token or first.token, as_json=bool(as_json)
        )
        command(call, **given)  # type: ignore[call-arg]

    run.__name__ = getattr(command, "__name__", "command")
    run.__doc__ = command.__doc__
    run.__signature__ = inspect.Signature(  # type: ignore[attr-defined]
        [parameter.replace(kind=inspect.Parameter.KEYWORD_ONLY) for parameter in parameters]
    )
    run.__annotations__ = {parameter.name: parameter.annotation for parameter in parameters}
    return run


def _options_with_connection(
    ctx: typer.Context,
    config: ConfigOption = None,
    url: UrlOption = None,
    token: TokenOption = None,
    as_json: JsonOption = False,
) -> None:
    """The options that every command has, as a signature."""


def _options_without_connection(ctx: typer.Context, config: ConfigOption = None, as_json: JsonOption = False) -> None:
    """The options of a command that reads files only, as a signature."""
