"""The choice of a history and of its backups, and the periods that are listed."""

import unittest
from dataclasses import dataclass
from datetime import UTC, datetime

from recipe import archive, recovery, targets
from recipe.backups import start_of_retention
from recipe.problems import Problem


@dataclass(frozen=True)
class History(archive.History):
    """Its end is known, so it needs no archive."""

    last_upload: int = 0

    def end(self):
        return self.last_upload if self.backups else None


def backup(end, **fields):
    return archive.Backup(f"B{end}", True, end, 0, "", "", "0/0", **fields)


def history(name, backups, end, version="17"):
    return History(name, version, 1, [backup(it) if isinstance(it, int) else it for it in backups], "", "", end)


def choose(histories, seconds=None):
    target = targets.choose_target(histories, datetime.fromtimestamp(seconds, UTC) if seconds else None)
    return target.history.name, [it.end for it in target.backups]


class Targets(unittest.TestCase):
    def test_a_time_gets_the_history_that_was_current_and_its_newest_backup_before_it(self):
        histories = [history("a", [100, 200], 300), history("b", [400], 500)]
        self.assertEqual(choose(histories, 100), ("a", [100]))
        self.assertEqual(choose(histories, 199), ("a", [100]))
        self.assertEqual(choose(histories, 200), ("a", [200, 100]))
        self.assertEqual(choose(histories, 305), ("a", [200, 100]))
        self.assertEqual(choose(histories, 450), ("b", [400]))
        self.assertEqual(choose(histories), ("b", [400]))

    def test_a_time_outside_all_histories_is_refused_with_their_periods(self):
        for seconds in (99, 306, 399, 506):
            with self.assertRaisesRegex(Problem, r"(?s)does not have.*History a.*History b"):
                choose([history("a", [100], 300), history("b", [400], 500)], seconds)

    def test_histories_that_overlap_are_never_guessed(self):
        for histories, seconds in (
            ([history("a", [100], 450), history("b", [400], 500)], 420),
            ([history("a", [100], 600), history("b", [400], 500)], None),
        ):
            with self.assertRaisesRegex(Problem, "--history NAME"):
                choose(histories, seconds)

    def test_latest_never_means_an_older_history(self):
        with self.assertRaisesRegex(Problem, "add `--history a`"):
            choose([history("a", [100], 300), history("b", [], 0)])

    def test_an_empty_archive_and_another_major_version_are_refused(self):
        with self.assertRaisesRegex(Problem, "has no backup"):
            choose([])
        with self.assertRaisesRegex(Problem, "PostgreSQL 16"):
            choose([history("a", [100], 300, "16")])

    def test_damaged_backups_and_those_with_corrupt_pages_come_last(self):
        backups = [backup(100), backup(200, limit=350), backup(300, has_corrupt_pages=True), backup(310, limit=0)]
        self.assertEqual(choose([history("a", backups, 500)], 340)[1], [200, 100, 300, 310])
        self.assertEqual(choose([history("a", backups, 500)])[1], [100, 300, 310, 200])

    def test_periods_leave_out_what_no_backup_reaches(self):
        for backups, expected in (
            ([100, 200], [(100, 500)]),
            ([backup(100, limit=0), 200], [(200, 500)]),
            ([100, backup(200, limit=0)], [(100, 500)]),
            ([backup(100, limit=250), backup(200, limit=250), 300], [(100, 250), (300, 500)]),
            ([backup(100, limit=90)], []),
            ([], []),
        ):
            self.assertEqual(targets.periods(history("a", backups, 500)), expected)

    def test_no_other_backup_is_tried_that_needs_what_has_failed(self):
        others = [backup(400), backup(200, references=("B100",)), backup(100), backup(50)]
        for error, expected in (
            (recovery.UnreadableBackup("cannot open backup/a/B100/bundle/1"), [400, 50]),
            (recovery.UnreadableBackup("a checksum is wrong"), [400, 200, 100, 50]),
            (Problem("the archive has a gap"), [400]),
            (archive.Unavailable("timeout"), []),
        ):
            self.assertEqual([it.end for it in recovery.alternatives(others, backup(300), error)], expected)


class Retention(unittest.TestCase):
    DAY = 24 * 3600

    def start(self, days, now):
        """The first day that stays restorable, after a backup at noon of each of these days."""
        found = [history("a", [day * self.DAY + self.DAY // 2 for day in days], 0)]
        return start_of_retention(found, now * self.DAY + self.DAY - 1) / self.DAY

    def test_the_whole_period_stays(self):
        self.assertEqual(self.start(range(100, 131), 130), 115)
        self.assertEqual(self.start(range(120, 131), 130), 0)

    def test_a_clock_that_jumps_expires_nothing_of_the_period(self):
        self.assertEqual(self.start([*range(100, 131), 495], 495), 116)
        self.assertEqual(self.start([*range(100, 131), 5], 5), 0)
        self.assertEqual(self.start([*range(100, 131), 495], 130), 115)
