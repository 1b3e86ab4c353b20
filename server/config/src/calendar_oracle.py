"""Random calendar windows, found by stepping through instants and reading their local dates."""

import calendar
import random
import zoneinfo
from datetime import UTC, date, datetime, timedelta

QUARTER = 900
DAY = 86400
# These skip or repeat midnight, shift by half an hour, or are far from UTC.
ODD = ["America/Sao_Paulo", "America/Havana", "America/Santiago", "Asia/Beirut", "Africa/Cairo"]
ODD += ["Australia/Lord_Howe", "Pacific/Chatham", "Pacific/Kiritimati", "Europe/Berlin"]


def local(zone: zoneinfo.ZoneInfo, instant: int) -> datetime:
    return datetime.fromtimestamp(instant, zone)


def start(zone: zoneinfo.ZoneInfo, day: date) -> int:
    """The first instant on or after a local date."""
    guess = int(datetime(day.year, day.month, day.day, tzinfo=zone).timestamp())
    steps = range(guess - 3 * 3600, guess + 2 * DAY, QUARTER)
    return next(instant for instant in steps if local(zone, instant).date() >= day)


def is_first(day: date, unit: str, billing_day: int, weekday: int) -> bool:
    if unit == "month":
        return day.day == min(billing_day, calendar.monthrange(day.year, day.month)[1])
    if unit == "year":
        return (day.month, day.day) == (1, 1)
    return unit == "day" or day.weekday() == weekday


def pick_instant(rng: random.Random, zone: zoneinfo.ZoneInfo, kind: int) -> int:
    """Any instant, or one near a change of the clocks, a month's end or a leap day."""
    year = rng.randrange(2012, 2037)
    day = date(year, 1, 1) + timedelta(rng.randrange(365))
    if kind == 1:
        noon = int(datetime(day.year, day.month, day.day, 12, tzinfo=UTC).timestamp())
        offset = local(zone, noon).utcoffset()
        changes = (n for n in range(365) if local(zone, noon + n * DAY).utcoffset() != offset)
        day += timedelta(next(changes, 0) - rng.randrange(2))
    elif kind == 2:
        day = day.replace(day=calendar.monthrange(year, day.month)[1])
    elif kind == 3:
        day = date(year // 4 * 4, 2, 29)
    return start(zone, day) + rng.choice([-1, 0, 3600, rng.randrange(-DAY, 2 * DAY)])


def main() -> None:
    rng = random.Random(57)
    names = sorted(name for name in zoneinfo.available_timezones() if "/" in name)
    for case in range(10_000 if names else 0):
        zone = zoneinfo.ZoneInfo(rng.choice(ODD if rng.random() < 0.3 else names))
        unit = rng.choice(["day", "day", "week", "month", "month", "month", "year"])
        billing_day, weekday = rng.choice([1, 29, 30, 31, rng.randint(1, 31)]), rng.randrange(7)
        instant = pick_instant(rng, zone, case % 4)
        reach = {"day": 2, "week": 8, "month": 33, "year": 367}[unit]
        days = (local(zone, instant).date() + timedelta(n) for n in range(-reach, reach + 1))
        starts = [start(zone, day) for day in days if is_first(day, unit, billing_day, weekday)]
        begins = max(at for at in starts if at <= instant)
        ends = min(at for at in starts if at > instant)
        print(zone.key, unit, billing_day, weekday, instant, begins, ends)


main()
