"""What the chart renders, and which values it refuses."""

import unittest

from processes import ARCHIVE, CommandError, run

CHART = ARCHIVE / "deploy/chart"


def render(*flags):
    return run("helm", "template", "raftmq", CHART, *flags)


class Chart(unittest.TestCase):
    def test_it_passes_lint_and_has_the_version_of_the_binaries(self):
        run("helm", "lint", "--strict", CHART)
        self.assertIn(f'image: "raftmq:{run("broker", "--version").split()[1]}"', render())

    def test_bad_values_are_refused_by_name(self):
        twice = "external.enabled=true,groups.broker-a.externalAddress=a:1,groups.b.externalAddress=a:1"
        for values, reason in [
            ("groups.broker-a.replicas=2", "replicas"),
            ("broker.storgae.size=1Gi", "storgae"),
            ("groups.Broker_B.replicas=1", "Broker_B"),
            ("groups.namesrv.replicas=1", "groups.namesrv"),
            ("external.enabled=true", "groups.broker-a.externalAddress"),
            (twice, "the same externalAddress"),
            ("broker.config.listen=a:1", "listen is set by the chart"),
        ]:
            with self.subTest(values), self.assertRaisesRegex(CommandError, f"(?s)Error: .*{reason}"):
                render("--set", values)

    def test_groups_and_settings_are_rendered_as_given(self):
        values = '{"groups": {"broker-a": null, "pay": {"replicas": 5}}, "broker": {"config": {"limits.clients": 2000000}}}'
        rendered = render("--set-json", values)
        self.assertNotIn("broker-a", rendered)
        self.assertIn("5=raftmq-pay-5.", rendered)
        self.assertIn("--set=limits.clients=2000000", rendered)

    def test_the_alerts_are_a_rule_or_a_config_map(self):
        for flags, kind in [([], "ConfigMap"), (["-a", "monitoring.coreos.com/v1/PrometheusRule"], "PrometheusRule")]:
            self.assertRegex(render(*flags, "-s", "templates/monitoring.yaml"), f"(?s)kind: {kind}.*alert: NoLeader")
