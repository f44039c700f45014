"""Each tutorial against a new broker, set up as docs/develop/setup.md says."""

import json
import os
import re
import shlex
import shutil
import unittest
from itertools import count
from pathlib import Path

from terminal import Terminal
from tutorial_pages import CANARY, SETUP, TUTORIALS

CACHE = Path(os.environ["TUTORIALS_DIR"])
START_BROKER, CREATE_USER, APPLICATION_ENVIRONMENT = SETUP.commands
ADMIN_ENVIRONMENT = "".join(re.findall(r"^export .*\n", CREATE_USER, re.MULTILINE))
# As in all cluster tests, the machine's disk usage must not matter.
IGNORE_DISK_USAGE = "export RAFTMQ_LOG__DISK_HIGH=100 RAFTMQ_LOG__DISK_FULL=100\n"

WRONG_KEY = "MQ_SECRET_KEY=wrong"
WRONG_CA = 'mqadmin initSecurity --dir other --hosts 127.0.0.1 >/dev/null; MQ_CA_FILE="$PWD/other/ca.pem"'
# An address that the broker's certificate lacks.
UNLISTED_ADDRESS = "127.0.0.2:8081"
WRONG_HOST = f"MQ_ADDRESS={UNLISTED_ADDRESS}"


class BrokerTest(unittest.TestCase):
    def setUp(self):
        self.home = CACHE / "run" / self.id().partition(".")[2]
        self.log_numbers = count()
        SETUP.write_files(self.home)
        self.addCleanup(shutil.rmtree, self.home / "data", ignore_errors=True)
        self.start_broker(START_BROKER)
        self.start(CREATE_USER).wait_for_success()

    def tearDown(self):
        self.broker.interrupt()

    def start_broker(self, script):
        self.broker = self.start(IGNORE_DISK_USAGE + script)
        self.expect(self.broker, "serving")

    def add_unlisted_address(self):
        self.broker.interrupt()
        self.start_broker(f"{START_BROKER.splitlines()[-1]} --listen 127.0.0.1:8081 --listen {UNLISTED_ADDRESS}")
        self.assertEqual(self.stored_messages(), 0)

    def start(self, script):
        terminal = Terminal(script, self.home, self.home / f"{next(self.log_numbers)}.log")
        self.addCleanup(terminal.kill)
        return terminal

    def expect(self, terminal, text):
        terminal.wait_for(repr(text), lambda: text in terminal.output())

    def mqadmin(self, arguments):
        return self.start(f"{ADMIN_ENVIRONMENT}mqadmin {arguments}").wait_for_success()

    def stored_messages(self):
        queues = json.loads(self.mqadmin("topicStatus -t orders --json"))["queues"]
        return sum(queue["max_offset"] for queue in queues)

    def committed_messages(self):
        queues = json.loads(self.mqadmin("consumerProgress -g billing -t orders --json"))["queues"]
        return sum(queue["committed_offset"] for queue in queues)


class Tutorial:
    """The tests of every client. A subclass names its `project`, and is a `BrokerTest`."""

    @property
    def page(self):
        return TUTORIALS[self.project]

    def start_client(self, command, mistake=""):
        directory = shlex.quote(str(CACHE / "projects" / self.project))
        return self.start(f"{APPLICATION_ENVIRONMENT}{mistake}\ncd {directory}\n{command}")

    def start_producer(self, mistake=""):
        return self.start_client(self.page.commands[1], mistake)

    def expect_line(self, client, line):
        """Returns the message ids in the line."""
        pattern = "([0-9A-Fa-f]{32,})".join(map(re.escape, line.split("<message id>")))
        search = re.compile(f"^{pattern}\n", re.MULTILINE).search
        client.wait_for(repr(line), lambda: search(client.output()))
        return search(client.output()).groups()

    def expect_error(self, client, cause):
        printed, logged = self.page.error(cause)
        for text in printed:
            self.expect(client, text)
        log = self.page.client_log(self.home)
        client.wait_for(f"{logged} in {log}", lambda: log.exists() and all(text in log.read_text() for text in logged))

    def assert_send_refused(self, cause, mistake=""):
        producer = self.start_producer(mistake)
        self.expect_error(producer, cause)
        producer.kill()
        self.assertEqual(self.stored_messages(), 0)

    def test_message_arrives(self):
        clients, ids = [], set()
        for command, output in zip(self.page.commands[1:], self.page.outputs, strict=True):
            clients.append(self.start_client(command))
            for line in output.splitlines():
                ids.update(self.expect_line(clients[-1], line))
        self.assertEqual(len(ids), 1, ids)
        self.assertEqual(self.stored_messages(), 1)
        *producers, consumer = clients
        for producer in producers:
            producer.wait_for_success()
        consumer.wait_for("a committed offset", lambda: self.committed_messages() == 1, interval_seconds=0.5)

    def test_wrong_secret_key(self):
        self.assert_send_refused("wrong secret key", WRONG_KEY)
        self.expect(self.broker, "audit: refused")

    def test_no_topic_policy(self):
        self.mqadmin("deleteAcl -s User:shop -r Topic:orders")
        self.assert_send_refused("no policy on the topic")

    def test_no_consumer_group_policy(self):
        self.mqadmin("deleteAcl -s User:shop -r Group:billing")
        self.mqadmin("sendMessage -t orders -p confidential")
        consumer = self.start_client(self.page.commands[-1])
        self.expect_error(consumer, "no policy on the consumer group")
        self.assertNotIn("confidential", consumer.output())


class VerifiesCa(Tutorial):
    def test_wrong_ca(self):
        self.assert_send_refused("wrong CA", WRONG_CA)


class VerifiesOnlyCa(VerifiesCa):
    def test_host_name_is_not_verified(self):
        self.add_unlisted_address()
        self.expect_line(self.start_producer(WRONG_HOST), "sent <message id>")


class VerifiesCaAndHost(VerifiesCa):
    def test_wrong_host_name(self):
        self.add_unlisted_address()
        self.assert_send_refused("host not in the certificate", WRONG_HOST)


class JavaClassic(VerifiesOnlyCa, BrokerTest):
    project = "java-classic"


class JavaGrpc(Tutorial, BrokerTest):
    """It is given no CA, so `test_message_arrives` also shows that it verifies nothing."""

    project = "java-grpc"


class Spring(VerifiesOnlyCa, BrokerTest):
    project = "spring"

    def test_canary_and_rollback(self):
        create_lane, start_canary, show_progress, send_both, send_late = CANARY.commands

        def as_administrator(command):
            return self.start(ADMIN_ENVIRONMENT + command).wait_for_success()

        as_administrator(create_lane)
        base = self.start_producer()
        canary = self.start_client(start_canary)
        canary.wait_for("an open lane", lambda: CANARY.outputs[0] in as_administrator(show_progress), 0.5)

        as_administrator(send_both)
        self.expect(canary, "received three pears")
        self.expect(base, "received four plums")
        self.assertNotIn("pears", base.output())

        canary.interrupt()
        as_administrator(send_late)
        self.expect(base, "received five figs")
        self.assertNotIn("plums", canary.output())


class Go(VerifiesCaAndHost, BrokerTest):
    project = "go"

    def expect_error(self, client, cause):
        super().expect_error(client, cause)
        # The client reports a refused certificate as a timeout, which could have any cause.
        if cause in ("wrong CA", "host not in the certificate"):
            self.expect(self.broker, "received fatal alert: BadCertificate")


class Python(VerifiesCaAndHost, BrokerTest):
    project = "python"
