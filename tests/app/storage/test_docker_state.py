"""What the Docker state file of 0.6.0 alone has known moves into the store."""

import json

from fleetwarden.app.storage.docker_state import import_docker_state
from fleetwarden.controllers.state.snapshots import needed_snapshots
from fleetwarden.store.factory import open_store
from fleetwarden.testing import FakeClock


def test_a_copy_whose_restore_has_not_succeeded_stays_needed_without_the_file(tmp_path):
    copies = {"container:web": {"aa": {"unrestored": True, "size_kb": 4}, "bb": {"spared": True}}}
    (file := tmp_path / "docker/engine.json").parent.mkdir()
    file.write_text(json.dumps({"copies": copies}))
    store = open_store(f"sqlite:///{tmp_path}/fleet.db", FakeClock())
    import_docker_state(store, tmp_path)
    assert json.loads(file.read_text())["copies"] == {"container:web": {"aa": {"size_kb": 4}, "bb": {}}}
    file.unlink()
    assert store.read(needed_snapshots) == {"aa"}
    store.close()
