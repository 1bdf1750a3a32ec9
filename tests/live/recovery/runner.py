"""Runs cases concurrently."""

import traceback
from concurrent.futures import ThreadPoolExecutor

from tests.docker_rig import private_engine
from tests.live.recovery import parity, release, repair, table
from tests.live.recovery.sites import docker_site
from tests.live.recovery.waiting import check_interrupted

CASES = (*repair.CASES, *parity.CASES, *release.CASES)


def run_case(case, site, checkout, folder):
    """The case's Result, or the exception that ended it."""
    folder = folder / case.name.replace("/", ".")
    folder.mkdir()
    try:
        check_interrupted()
        if case.engine_wide:
            with private_engine() as rig, docker_site(rig) as own:
                result = case.run(own, checkout, folder)
        else:
            result = case.run(site, checkout, folder)
    except Exception as error:  # noqa: BLE001 (the table shows it, and the other cases go on)
        (folder / "error.txt").write_text(traceback.format_exc())
        result = error
    print(f"{case.name}: {table.verdict(case.name, result)}", flush=True)
    return result


def run_cases(cases, site, checkout, folder, jobs):
    """Results by name, for cases of one engine."""
    cases = sorted(cases, key=lambda case: case.name.rpartition("/")[2])  # spreads out the cases of a large shape
    with ThreadPoolExecutor(jobs) as pool:
        results = pool.map(lambda case: run_case(case, site, checkout, folder), cases)
        return {case.name: result for case, result in zip(cases, results, strict=True)}
