"""The figures and the verdict find each fault, without false alarms."""

import unittest

from . import catalog, figures, script, verdict
from .figures import FIGURES
from .history import ConsumerLog, Delivery, Error, History, Message, Outage, ProducerLog, Send, Version
from .script import Event, Start

TOPIC = "orders"
COUNT = 120
# The seconds between the messages that a filter matches.
USUAL_GAP = 5
CLEAN = dict.fromkeys(FIGURES, 0)


def history_of_sends():
    """Message N is sent at second N + 10."""
    sends = {Message(TOPIC, number): Send(number + 10, acknowledged=True) for number in range(COUNT)}
    return History(producers={TOPIC: ProducerLog(sends, stopped_at=COUNT + 10)}, traffic_since=10)


def consumer(numbers, *filters):
    """Gets these messages at once. Each filter is a time and an expression."""
    versions = [Version(at, Start({TOPIC: expression})) for at, expression in filters or [(0, "*")]]
    deliveries = [Delivery(number + 10, Message(TOPIC, number)) for number in numbers]
    return ConsumerLog(ordered=True, versions=versions, deliveries=deliveries)


def faults(log, history=None):
    counted = figures.of_consumer(history or history_of_sends(), log).figures()
    return {figure: value for figure, value in counted.items() if value > (USUAL_GAP if figure == "pause" else 0)}


def tagged(tags, numbers=range(COUNT)):
    return [number for number in numbers if Message(TOPIC, number).tag in tags]


class FiguresTest(unittest.TestCase):
    def test_a_clean_run_has_no_faults(self):
        self.assertEqual(faults(consumer(range(COUNT))), {})

    def test_a_loss_and_a_replay_are_counted(self):
        self.assertEqual(faults(consumer([*range(1, COUNT), 5, 6, 5])), {"missing": 1, "repeated": 3})

    def test_order_counts_within_a_message_group(self):
        self.assertEqual(faults(consumer([1, 0, *range(2, COUNT)])), {})
        self.assertEqual(faults(consumer([4, *range(4), *range(5, COUNT)])), {"reordered": 1})

    def test_a_send_with_an_unknown_outcome_is_optional(self):
        history = history_of_sends()
        history.producers[TOPIC].sends[Message(TOPIC, 0)] = Send(10, acknowledged=False)
        self.assertEqual(faults(consumer(range(1, COUNT)), history), {})
        self.assertEqual(faults(consumer(range(COUNT)), history), {})

    def test_a_rolled_back_message_is_unwanted_unless_a_check_committed_it(self):
        history = history_of_sends()
        history.producers[TOPIC].sends[Message(TOPIC, 0)] = Send(10, acknowledged=True, rolled_back=True)
        self.assertEqual(faults(consumer(range(COUNT)), history), {"unwanted": 1})

        history.producers[TOPIC].checked.add(Message(TOPIC, 0))
        self.assertEqual(faults(consumer(range(COUNT)), history), {})

    def test_a_new_tag_is_required_from_the_first_new_instance_on(self):
        log = consumer(tagged("a"), (0, "a"), (98, "a || b"))
        self.assertEqual(faults(log), {"missing": len(tagged("b", range(90, COUNT)))})

    def test_a_dropped_tag_is_required_until_shortly_before_the_deploy(self):
        log = consumer(tagged("a"), (0, "a || b"), (79, "a"))
        self.assertEqual(faults(log), {"missing": len(tagged("b", range(30)))})

    def test_a_rejected_message_is_required_although_its_tag_is_dropped(self):
        log = consumer(tagged("a"), (0, "a || b"), (12, "a"))
        log.ordered = False
        log.deliveries.append(Delivery(11, Message(TOPIC, 1), rejected=True))
        self.assertEqual(faults(log), {"missing": 1})

        log.deliveries.append(Delivery(21, Message(TOPIC, 1)))
        self.assertEqual(faults(log), {})

    def test_an_outage_is_no_pause_and_excuses_errors(self):
        history = history_of_sends()
        history.outages.append(Outage(130, 210))
        log = consumer(range(COUNT - 1))
        log.deliveries.append(Delivery(216, Message(TOPIC, COUNT - 1)))
        log.errors += [Error(140, "down"), Error(220, "old route"), Error(300, "still failing")]
        self.assertEqual(faults(log, history), {"pause": 8, "errors": 1})

    def test_one_late_message_is_a_pause_although_the_others_come(self):
        log = consumer(range(1, COUNT))
        log.ordered = False
        log.deliveries.append(Delivery(130, Message(TOPIC, 0)))
        self.assertEqual(faults(log), {"pause": 120})

    def test_a_backlog_waits_only_from_the_start_of_its_drain(self):
        log = consumer([])
        log.resumed_at = 500
        log.deliveries = [Delivery(507, Message(TOPIC, number)) for number in range(COUNT)]
        self.assertEqual(faults(log), {"pause": 7})

    def test_a_producer_that_never_recovers_has_a_pause(self):
        history = history_of_sends()
        history.producers[TOPIC].stopped_at = 429
        self.assertEqual(figures.of_producer(history, history.producers[TOPIC]).figures()["pause"], 300)


class VerdictTest(unittest.TestCase):
    def excesses(self, build, exceptions=""):
        references = [{"shop": CLEAN | {"missing": 9, "pause": 1}}, {"shop": CLEAN | {"pause": 200}}]
        found = verdict.compare({"shop": CLEAN | build}, references, verdict.parse_excuses(exceptions))
        return [(excess.figure, excess.excuse is not None) for excess in found]

    def test_each_figure_has_its_own_better_reference(self):
        self.assertEqual(self.excesses({"pause": 1 + verdict.TOLERANCES["pause"]}), [])
        self.assertEqual(self.excesses({"missing": 1, "pause": 100}), [("missing", False), ("pause", False)])

    def test_an_exception_covers_one_figure_up_to_its_limit(self):
        exceptions = "# A comment.\nsh* pause 100 It waits by design."
        self.assertEqual(self.excesses({"missing": 1, "pause": 100}, exceptions), [("missing", False), ("pause", True)])
        self.assertEqual(self.excesses({"pause": 101}, exceptions), [("pause", False)])

    def test_an_exception_needs_a_reason(self):
        self.assertRaises(ValueError, verdict.parse_excuses, "shop pause any")


class ScriptTest(unittest.TestCase):
    def test_every_order_has_each_event_and_adds_the_broker_group_before_the_move(self):
        for seed in range(20):
            events = script.order(seed)
            self.assertCountEqual([Event.BEGINNING, *events], Event)
            self.assertLess(events.index(Event.FURTHER_BROKER_GROUP), events.index(Event.MOVE))

    def test_each_application_has_its_own_consumer_group(self):
        self.assertEqual(len({application.name for application in catalog.CONSUMERS}), len(catalog.CONSUMERS))
