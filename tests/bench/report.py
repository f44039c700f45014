"""The results of a run as Markdown."""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from operator import attrgetter
from statistics import mean, median
from typing import NamedTuple

from client import Sample
from loads import LOADS
from systems import System, baseline_name
from usage import WARM_COMPILER_SHARE


class Case(NamedTuple):
    system: str
    load: str


type Results = Mapping[Case, Sequence[Sample]]
type Row = dict[str, str]

LEGEND = f"""\
Values are medians of the rounds, for one message or call. Above 1, a ratio favours RaftMQ. A star \
marks a load in which JIT compilers took over {100 * WARM_COMPILER_SHARE:.0f} % of the CPU time in \
the other system's rounds, which understates its rate. docs/testing/benchmarks.md explains the columns.
"""


def markdown(planned: Results, systems: Mapping[str, System], failures: Sequence[str]) -> str:
    results = {case: samples for case, samples in planned.items() if samples}
    sections = {
        f"{ours} beside {other}": table(_features(results, ours, other)) for ours, other in _pairs(systems)
    }
    sections["Idle servers"] = table(_idle(results))
    sections["Details"] = table(
        {"load": f"`{case.load}`", "system": case.system, **_details(case, samples, systems[case.system])}
        for case, samples in results.items()
        if case.load != "idle"
    )

    missing = [f"{' '.join(case)}: not measured" for case in planned if case not in results]
    sections["Failures"] = "".join(f"- {line}\n" for line in (*failures, *missing))
    return "\n".join((LEGEND, *(f"### {title}\n\n{text}" for title, text in sections.items() if text)))


def progress(case: Case, sample: Sample, system: System) -> str:
    cells = _details(case, [sample], system)
    return ", ".join(f"{name} {cell}" for name, cell in cells.items() if cell and name != "range")


def table(rows: Iterable[Mapping[str, str]]) -> str:
    """Leaves out empty columns."""
    if not (listed := list(rows)):
        return ""
    titles = [title for title in listed[0] if any(row[title] for row in listed)]
    lines = [titles, *([row[title] for title in titles] for row in listed)]
    head, *body = (f"| {' | '.join(line)} |\n" for line in lines)
    return "".join((head, "|---" * len(titles), "|\n", *body))


def number(value: float) -> str:
    return f"{value:,.{0 if value >= 100 else 1 if value >= 10 else 2}f}"


def _rounded(value: float) -> str:
    """Keeps three digits, because rounds differ by more."""
    return number(float(f"{value:.3g}"))


def _median(samples: Sequence[Sample], attribute: str) -> float:
    return float(median(map(attrgetter(attribute), samples)))


def _pairs(systems: Mapping[str, System]) -> Iterator[tuple[str, str]]:
    """Pairs each of our systems with each peer, and with its own baseline."""
    for ours, system in systems.items():
        if system.is_ours and not system.is_baseline:
            others = (name for name in systems if not systems[name].is_ours or name == baseline_name(ours))
            yield from ((ours, other) for other in others)


def _features(results: Results, our_system: str, other_system: str) -> Iterator[Row]:
    """These rows are the table of docs/performance.md."""
    for name, load in LOADS.items():
        ours = results.get(Case(our_system, name))
        theirs = results.get(Case(other_system, name))
        if not ours or not theirs or name.startswith("idle"):
            continue

        if load.is_paced:
            speed = _median(theirs, "p50_ms") / _median(ours, "p50_ms")
        else:
            speed = _median(ours, "rate") / _median(theirs, "rate")
        star = r"\*" if _median(theirs, "usage.compiler_share") > WARM_COMPILER_SHARE else ""

        yield {
            "feature": load.title + star,
            "load": f"`{name}`",
            "per second": _rounded(_median(ours, "rate")),
            "rate ratio": number(speed),
            "CPU ratio": number(_median(theirs, "server_us") / _median(ours, "server_us")),
            "servers' CPU, us": _rounded(_median(ours, "server_us")),
            "client's CPU, us": _rounded(_median(ours, "client_us")),
            "log entries": f"{median(sample.log_entries / sample.messages for sample in ours):.3f}",
        }


def _idle(results: Results) -> Iterator[Row]:
    for case, samples in results.items():
        if case.load == "idle":
            cores = median(sample.usage.server_cpu / sample.usage.seconds for sample in samples)
            yield {"system": case.system, "% of a core": number(100 * cores)}


def _details(case: Case, samples: Sequence[Sample], system: System) -> Row:
    load = LOADS[case.load]

    def cell(attribute: str) -> str:
        value = _median(samples, attribute)
        return number(value) if value else ""

    def per_body_byte(count: Callable[[Sample], float], *, applies: bool) -> str:
        # Flushes of the state fall into some rounds only, so this is the mean.
        value = mean(count(sample) / sample.messages for sample in samples) / load.settings["size"]
        return number(value) if applies else ""

    rates = [sample.rate for sample in samples]
    pull_kib = samples[0].usage.leader.memory / samples[0].messages / 1024
    has_sends = "in_flight" in load.settings and not load.has_backlog
    return {
        "per second": cell("rate"),
        "range": f"{min(rates):,.0f} to {max(rates):,.0f}",
        "p50 ms": cell("p50_ms"),
        "p99 ms": cell("p99_ms"),
        "servers us": cell("server_us"),
        "leader us": cell("leader_us"),
        "client us": cell("client_us"),
        "JIT %": f"{100 * _median(samples, 'usage.compiler_share'):.0f}",
        "other %": f"{100 * _median(samples, 'usage.other_share'):.0f}",
        "written": per_body_byte(attrgetter("usage.bytes_per_replica"), applies=has_sends),
        # RocketMQ reads through memory maps, which no counter shows.
        "read": per_body_byte(attrgetter("usage.leader.read"), applies=load.has_backlog and system.is_ours),
        "from disk": per_body_byte(attrgetter("usage.leader.read_from_disk"), applies=load.has_backlog),
        # A JVM's memory would only reflect its flags.
        "peak MiB": number(max(sample.peak_mib for sample in samples)) if system.is_ours else "",
        "KiB each": number(pull_kib) if case.load == "idle-pulls" and system.is_ours else "",
    }
