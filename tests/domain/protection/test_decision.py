"""How an update treats each place of a layout, and whom it stops for the copy."""

import pytest

from fleetwarden.domain.protection import names
from fleetwarden.domain.protection.decision import foreseen_protection, protection
from fleetwarden.domain.protection.facts import Facts
from fleetwarden.domain.protection.layout import Examination, Host, Mount, Reach, Workload
from fleetwarden.domain.protection.record import Cause, Treatment

COPIED, LISTED, NONE = Treatment
DB = "the server db"


def container(service, *mounts, image="", project="shop", needs=(), env=(), **fields):
    """`mounts` are written as in a Compose file."""
    pairs = (each.split(":") for each in mounts)
    return Workload(
        id=service,
        name=f"{project}-{service}-1",
        image=image or service,
        project=project,
        service=service,
        service_name=f"{project}-{service}",
        project_folder=f"/opt/stacks/{project}",
        mounts=tuple(mount(source, destination) for source, destination in pairs),
        depends_on=frozenset(needs),
        networks=frozenset({project, "common"}),
        aliases=frozenset({service}),
        words=names.words_in(dict(env), ()),
        database_hosts=names.database_hosts(dict(env)),
        **fields,
    )


def mount(source, destination):
    is_volume = not source.startswith("/")
    on_host = f"/var/lib/docker/volumes/{source}/_data" if is_volume else source
    return Mount(destination=destination, source=on_host, is_volume=is_volume)


def record_of(own, *others, **facts):
    return protection(Facts(host=Host([own, *others]), own=own, members=(own,), **facts))


def treatments(record):
    return {each.name: each.treatment for each in record.places}


def stopped(record):
    return [each.service for each in record.companions]


WEB = container("web", needs=["db"])
POSTGRES = container("db", "rows:/data", image="postgres:17")


@pytest.mark.parametrize(
    "given",
    [
        "rows:/kafka-logs",
        "rows:/var/cache/bind",
        "/opt/stacks/shop/ntfy:/var/cache/ntfy",
        "rows:/tmp",
        "/run/desktop/mnt/host/c/notes:/data",
        "/run/media/sam/disk/notes:/data",
    ],
)
def test_a_writable_mount_is_copied_whatever_its_path(given):
    assert record_of(container("web", given)).paths == (given.partition(":")[2],)


@pytest.mark.parametrize(
    ("variable", "asks"),
    [
        ("DB_HOST=/var/run/postgresql", True),
        ("WORDPRESS_DB_HOST=localhost:/run/mysqld/mysqld.sock", True),
        ("DB_SOCKET=/run/mysqld/mysqld.sock", True),
        ("DATABASE_URL=postgres:///shop?host=/run/postgresql", True),
        ("DSN=shop@unix(/run/mysqld/mysqld.sock)/shop", True),
        ("REDIS_SOCKET=/tmp/redis.sock", False),  # in the container itself
        ("DOCKER_HOST=/run/postgresql", False),
    ],
)
def test_a_server_behind_a_mounted_socket_has_no_copy(variable, asks):
    name, _, value = variable.partition("=")
    found = names.indirect_addresses({name: value}, ["/run/postgresql", "/var/run/mysqld/mysqld.sock"])
    causes = [each.why for each in record_of(container("web", indirect_addresses=found)).places]
    assert causes == [Cause.ELSEWHERE] * asks


def test_a_service_that_only_the_examination_can_show_to_be_a_server_is_foreseen_to_stop():
    web, cron = container("web", needs=["store"]), container("cron", image="web", needs=["store"])
    unknown = container("store", "rows:/data", image="acme")
    record = foreseen_protection(Facts(host=Host([web, unknown, cron]), own=web, members=(web,)))
    assert (stopped(record), record.may_stop) == ([], ("shop-cron", "shop-store"))


@pytest.mark.parametrize("tree", ["/", "/etc", "/opt/stacks", "/var/lib/docker/volumes"])
def test_a_tree_of_the_host_is_only_listed_and_shares_nothing(tree):
    tool = container("dockge", f"{tree}:/host", project="tools")
    web = container("web", "/opt/stacks/shop/data:/data", "files:/files", needs=["db"])
    assert treatments(record_of(tool, web, POSTGRES)) == {"/host": LISTED}
    assert [(each.treatment, each.why) for each in record_of(web, POSTGRES, tool).places] == [(COPIED, None)] * 3


def test_a_folder_that_another_application_writes_to_is_copied_and_names_that_one():
    web = container("web", "/srv/media:/media", "/srv/files:/files")
    other = container("other", "/srv/media:/a", "/srv/files/inbox:/b", project="other")
    record = record_of(web, other)
    assert (record.paths, record.unanswered(), stopped(record)) == (("/files", "/media"), (), [])
    assert {each.name: (each.why, each.detail) for each in record.places if each.why} == {
        "/media": (Cause.SHARED_FOLDER, "other-other-1"),
        "/files/inbox": (Cause.SHARED_PART, "other-other-1"),
    }


@pytest.mark.parametrize("reach", Reach)
def test_a_port_is_no_other_user_but_a_public_one_leaves_the_restore_to_a_person(reach):
    record = record_of(WEB, container("db", "rows:/data", image="postgres:17", reach=reach))
    assert (record.paths, record.has_outside_writers) == (("/@db/data",), reach is Reach.OTHER_HOSTS)


@pytest.mark.parametrize(
    ("web", "seen"),
    [
        (container("web", needs=["store"]), {"store": Examination(is_server=True)}),
        (container("web"), {"web": Examination(contacts=frozenset({"store"})), "store": Examination(is_server=True)}),
        (container("web", env={"DSN": "app:secret@tcp(store:3306)/app"}), {}),
    ],
    ids=["by its files", "by a connection", "by a variable"],
)
def test_a_server_under_any_name_is_a_companion(web, seen):
    record = record_of(web, container("store", "rows:/data"), examined=seen)
    assert (record.paths, stopped(record)) == (("/@store/data",), ["store"])


@pytest.mark.parametrize(
    "env",
    [
        {"POSTGRES_SERVER": "pg1"},
        {"PHOTOPRISM_DATABASE_SERVER": "pg1:3306"},
        {"database__connection__host": "pg1"},
        {"KC_DB_URL_HOST": "pg1"},
        {"DB_SERVER_HOST": "pg1"},
        {"REDMINE_DB_POSTGRES": "pg1"},
        {"HOST": "pg1"},
        {"ANY": "user:pass@tcp(pg1:3306)/x"},
        {"ANY": "Host=pg1;Database=x"},
    ],
    ids=str,
)
def test_a_server_of_another_project_asks_whichever_variable_names_it(env):
    record = record_of(container("web", env=env), container("pg1", "rows:/data", image="postgres", project="central"))
    assert ([each.name for each in record.unanswered()], stopped(record)) == (["the server central-pg1"], [])


@pytest.mark.parametrize(
    ("others", "found"),
    [
        ([POSTGRES], {DB: COPIED}),
        ([container("db", "rows:/data", image="postgres", project="central")], {"the server central-db": NONE}),
        ([POSTGRES, container("wiki")], {DB: LISTED}),
        ([POSTGRES, container("wiki", needs=["db"])], {}),
    ],
    ids=["its project's", "another project's", "another may use it", "another is known to use it"],
)
def test_a_server_without_any_known_user_is_a_place_of_whoever_can_reach_it(others, found):
    assert treatments(record_of(container("web"), *others)) == found


def test_a_server_on_another_host_asks_and_a_mail_server_does_not():
    env = {"DATABASE_URL": "postgres://app:secret@pg.example/app", "SMTP_HOST": "mail.example"}
    assert treatments(record_of(container("web", env=env))) == {"the server pg.example": NONE}


@pytest.mark.parametrize(
    ("others", "seen", "why"),
    [
        ([container("wiki", needs=["db"])], Examination(), Cause.OTHER_USER),
        ([container("wiki", project="wiki", env={"DB": "postgres://db/wiki"})], Examination(), Cause.OTHER_USER),
        ([container("wiki", project="wiki")], Examination(contacts=frozenset({"wiki"})), Cause.OTHER_USER),
        ([], Examination(clients=("192.0.2.7",)), Cause.OTHER_USER),
        ([], Examination(databases=2), Cause.SEVERAL_DATABASES),
        ([], Examination(failure="no helper image"), Cause.UNEXAMINED),
    ],
)
def test_a_server_with_a_seen_other_user_keeps_running_and_asks(others, seen, why):
    record = record_of(WEB, POSTGRES, *others, examined={"db": seen})
    assert ([(each.name, each.why) for each in record.unanswered()], stopped(record)) == ([(DB, why)], [])
    assert record.unanswered([DB]) == ()


@pytest.mark.parametrize(
    ("user", "companions"),
    [
        (container("cron", image="web", needs=["db"]), ["cron", "db"]),
        (container("worker", needs=["db", "web"]), ["db", "worker"]),
        (container("qbittorrent", needs=["db", "web"]), []),
        (container("sidecar", needs=["db", "web"], joins=frozenset({"vpn"})), []),
    ],
    ids=["its image", "linked", "a download client", "in another's namespace"],
)
def test_another_user_stops_only_if_it_is_a_part_of_the_application(user, companions):
    assert stopped(record_of(WEB, POSTGRES, user)) == companions


def test_a_proxy_never_stops_its_backend():
    proxy = container("nginx", "cache:/cache", needs=["web", "db"])
    assert stopped(record_of(proxy, WEB, POSTGRES)) == []


@pytest.mark.parametrize(
    ("facts", "asks"),
    [
        ({"uncopied": Cause.NO_STOP}, True),
        ({"uncopied": Cause.SWARM}, True),
        ({"uncopied": Cause.SWITCHED_OFF}, False),
        ({"uncopied": Cause.REVERSIBLE}, False),
        ({"uncopied": Cause.NO_STOP, "backs_up": True}, False),
    ],
)
def test_an_update_without_a_snapshot_asks_unless_a_setting_is_the_answer(facts, asks):
    record = record_of(container("web", "files:/data", needs=["db"]), POSTGRES, **facts)
    assert (treatments(record), bool(record.unanswered())) == ({"/data": NONE, DB: NONE}, asks)


def test_what_an_update_has_found_asks_at_the_next_one():
    foreseen = record_of(WEB, POSTGRES)
    examined = record_of(WEB, POSTGRES, examined={"db": Examination(databases=2)})
    assert (foreseen.unanswered(), treatments(foreseen.after(examined, was_cancelled=False))) == ((), {DB: NONE})


def test_a_volume_that_the_snapshot_of_another_member_has_is_no_gap():
    worker = container("worker", "files:/data")
    record = record_of(worker, uncopied=Cause.SWITCHED_OFF, copied_by_others=(worker.mounts[0].source,))
    assert (treatments(record), record.paths) == ({"/data": COPIED}, ())


def test_a_server_that_an_update_has_found_unfit_for_a_copy_is_no_longer_said_to_stop():
    foreseen = record_of(WEB, POSTGRES)
    examined = record_of(WEB, POSTGRES, examined={"db": Examination(databases=2)})
    record = foreseen.after(examined, was_cancelled=True)
    assert (stopped(foreseen), stopped(record), record.may_stop, record.paths) == (["db"], [], ("shop-db",), ())
