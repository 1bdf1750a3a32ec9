"""The growth of a plane's SQLite store for each edit of one line in `fleet.yml`."""

import sqlite3
import statistics
from contextlib import closing
from itertools import pairwise

from fleetwarden.store.urls import sqlite_path
from tests.app.site import Site

SERVICES, EDITS = 2_000, 20
ENTRY = """  - name: service-{number}
    version: "{version}"
    replicas: 1
    group: team-{team}
    process:
      command: [/opt/service-{number}/bin/server, --release, "{{version}}", --listen, "127.0.0.1:{{port}}"]
      port: {port}
      health: {{http: "http://127.0.0.1:{{port}}/healthz", start_grace_s: 30}}
      env: {{LOG_LEVEL: info}}
"""


def size_of(database):
    with closing(sqlite3.connect(database)) as connection:
        [(size,)] = connection.execute("SELECT page_count * page_size FROM pragma_page_count, pragma_page_size")
    return size


def test_an_edit_of_one_line(figures, tmp_path):
    site, versions, sizes = Site(tmp_path), [1] * SERVICES, []

    def declare():
        entries = (
            ENTRY.format(number=number, version=version, team=number % 20, port=10_000 + 2 * number)
            for number, version in enumerate(versions)
        )
        site.write("fleet.yml", "version: 1\nservices:\n" + "".join(entries))

    declare()
    site.restart()
    for edit in range(EDITS + 1):
        versions[edit * 97] += 1
        declare()
        site.run(6, passes=("configuration", "configuration_monitor"))
        site.plane.store.transact(
            "decide", lambda tx: site.plane.gate.texts.keep(tx, site.plane.configuration.current())
        )
        sizes.append(size_of(sqlite_path(site.settings.store_url)))
    stored = site.plane.store.read(lambda tx: [text for text in tx.texts.after("", 99) if text.kind == "registry"])
    site.stop()
    assert len(stored) == EDITS + 2
    growth_kb = [(after - before) / 1000 for before, after in pairwise(sizes)]
    row = {"Services": SERVICES, "File, kB": (tmp_path / "fleet.yml").stat().st_size / 1000}
    figures("Retention", row | {"Mean growth, kB": statistics.mean(growth_kb), "Largest, kB": max(growth_kb)})
    assert max(growth_kb) <= 20
