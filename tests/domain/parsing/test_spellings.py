"""The spellings that labels and variables accept."""

import pytest

from fleetwarden.domain.parsing.spellings import as_boolean, as_hours, as_list, as_seconds


@pytest.mark.parametrize(
    ("reader", "value", "spellings"),
    [
        (as_boolean, True, ["true", "True", " YES ", '"on"', "'1'", "y", "T"]),
        (as_boolean, False, ["false", "No", "off", "0", '"F"']),
        (as_boolean, None, [None, "", "ture", "2", "yes,no", '"true']),
        (as_list, ["a", "b"], ["a,b", "a, b,", "a\nb", '"a,b"', "'a', 'b'"]),
        (as_seconds, 5400, ["5400", '"90m"', "1h30m", "1.5H", "1 hour 30 mins", "90 Minutes"]),
        (as_seconds, 0.5, ["0.5", "500ms", "500 ms"]),
        (as_seconds, None, ["", "5M", "1 month", "1 2h", "1,5h", "-5", "h", "nan", "1h30"]),
        (as_hours, "04:00-06:30", ["04:00-06:30", "4:00-6:30", '"4 - 6:30"', "4.00–6.30", "4am to 6:30AM"]),
        (as_hours, "22:00-00:00", ["22-0", "10pm-12am"]),
        (as_hours, None, ["", "4:00", "10-2am", "13pm-2pm", "4:0-6:0", "0 4 * * *", "4-6,8-9"]),
    ],
)
def test_a_spelling_has_one_meaning_or_none(reader, value, spellings):
    assert {text: reader(text) for text in spellings} == dict.fromkeys(spellings, value)
