"""Checks the committed performance page against itself and against the pages that quote it."""

import pathlib
import re
import unittest

import page
import results
import summaries
from processes import Failure
from tables import number, read, section

ROOT = pathlib.Path(__file__).resolve().parents[2]
PAGE = (ROOT / summaries.PAGE).read_text()
CPU = "CPU per server (ms)"


class Figures(unittest.TestCase):
    def assert_ratio(self, printed: str, dividend: str, divisor: str) -> None:
        self.assertGreater(number(printed), 0)
        digits = len(printed.partition(".")[2])
        self.assertEqual(number(printed), round(number(dividend) / number(divisor), digits), f"{dividend} ÷ {divisor}")

    def test_cluster_ratios_agree_with_their_columns(self) -> None:
        four = read(PAGE, "Exchanges")
        for row in four + read(PAGE, "More members, and distant sites"):
            self.assert_ratio(row["of the bound"], row["exchanges/s"], row["bound"])
        for ours, etcd in zip(four, read(PAGE, "Comparison with etcd"), strict=True):
            self.assert_ratio(etcd["puts/s ÷ exchanges/s"], etcd["puts/s"], ours["exchanges/s"])
            self.assert_ratio(etcd["CPU of an exchange ÷ of a put"], ours[CPU], etcd[CPU])

    def test_gateway_ratios_agree_with_their_columns(self) -> None:
        rows = read(PAGE, "Mail gateway")
        for row in rows:
            self.assert_ratio(row["of Postfix alone"], row["a minute"], rows[0]["a minute"])
        (limit,) = re.findall(r"reach\sonly\s(\S+)", PAGE)
        self.assert_ratio(limit, rows[0]["Postfix (ms)"], rows[-1]["Postfix (ms)"])

    def test_readme_agrees_with_the_page(self) -> None:
        for (name, heading), derive in summaries.SECTIONS.items():
            self.assertEqual(section((ROOT / name).read_text(), heading), derive(PAGE), name)

    def test_uneven_rounds_give_the_ratio_of_medians(self) -> None:
        def runs(*rates: int) -> list[dict[str, float]]:
            return [{"seconds": 60 / rate, "postfix": 0.01, "peak_bytes": 1, "mails": 1} for rate in rates]

        report = {"alone": runs(1000, 4000, 2000), "certified": runs(200)[0]}
        row = read(page.gateway(report | {"version": "3", "large_peak_bytes": 1}, 10), "Mail gateway")[-1]
        self.assertEqual((row["a minute"], row["of Postfix alone"]), ("200", "0.10"))

    def test_readme_quotes_the_waits_of_recipients(self) -> None:
        sections = {
            "Pickup page": page.pickup([0.9, 0.04, 0.05]),
            "Failover": page.failover({"healthy": [0.1] * 3, "restarted": [0.2, 0.3, 0.1], "killed": [1, 2, 1.5]}),
            "Without the log": page.dead_log({"first": 9, "recipients": 5, "opened": 5, "median": 3, "worst": 7}),
        }
        text = PAGE
        for heading, rendered in sections.items():
            text = text.replace(section(text, heading), section(rendered + "\n", heading))
        rows = read(f"# Headline\n\n{summaries.headline(text)}", "Headline")
        self.assertEqual([row["Result"] for row in rows[3:8]], ["50.0", "0.30", "2.00", "3.00", "9.00"])

    def test_each_degraded_cluster_has_its_row(self) -> None:
        def run(clients: int, rate: float, direct_verdicts: int = 0) -> dict[str, object]:
            figures = {"exchanges_per_second": rate, "latency_seconds": {"p50": 1, "p99": 2}}
            return figures | {"clients": clients, "direct_verdicts": direct_verdicts}

        text = page.degraded_rates(run(512, 30, 900), run(0, 20), [run(32, 40), run(1000, 36)])
        rows = [(row["receipts/s"], row["direct verdicts"]) for row in read(text + "\n", "Rates of a degraded cluster")]
        self.assertEqual(rows, [("30.0", "900"), ("20.0", "0"), ("40.0", "0"), ("36.0", "0")])
        other_sections = PAGE.replace("# Rates of a degraded cluster", "# Earlier rates")
        self.assertIn("between the servers | 30.0 |", summaries.headline(f"{other_sections}\n{text}\n"))

    def test_readme_quotes_the_end_of_the_long_run(self) -> None:
        def render(rates: list[int], bounds: list[int]) -> str:
            runs = []
            for rate, bound in zip(rates, bounds, strict=True):
                server = {"cpu_seconds": 0.4 / rate, "resident_bytes": 1e8, "disk_bytes": 1e9}
                run = {"exchanges_per_second": rate, "bound_per_second": bound, "servers": [server]}
                runs.append(run | {"seconds": 60, "answered": 60 * rate})
            return page.lasting(runs) + "\n"

        level, falling = [500, 450, *[400] * 28], list(range(500, 200, -10))
        other_sections = PAGE.replace("# The rate that lasts", "# An earlier rate")
        self.assertIn("sustained | 400 |", summaries.headline(f"{other_sections}\n{render(level, [1000] * 30)}"))
        self.assertIn("has levelled off", render(level, [1000] * 30))
        self.assertIn("does not show", render(falling, [1000] * 30))
        self.assertIn("has levelled off", render(falling, [2 * rate for rate in falling]))
        self.assertIn("does not show", render([500], [1000]))

    def test_an_interface_is_divided_by_its_peer_at_the_larger_size(self) -> None:
        runs = [
            {"name": "backup", "database": database, "unit": "mails", "peer": "cp"}
            | {"size": size, "seconds": seconds, "peer_seconds": 0.5}
            for size, database, seconds in [(1, "A", 0.1), (1, "B", 0.2), (9, "A", 1), (9, "B", 2)]
        ]
        rows = read(page.interfaces(runs) + "\n", "Other interfaces")
        found = [(row["call"], row["small (ms)"], row["ratio"]) for row in rows]
        self.assertEqual(found, [("A: backup", "100", "2.00"), ("B: backup", "200", "4.00")])

    def test_builds_and_machines_are_never_mixed(self) -> None:
        saved, setup = results.load(None), {"build": "one", "machine": "one"}
        results.resume(saved, setup)
        results.resume(saved, dict(setup))
        for name in setup:
            with self.assertRaisesRegex(Failure, name):
                results.resume(saved, setup | {name: "another"})
