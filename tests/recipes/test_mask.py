"""Judges `dbctl mask`: no file of the copy may have an old value, and a member must start on it."""

from member import DATA, SECRETS, MemberTest, erase, kill_all

SECRET = "top-secret"
# The value is in tables, indexes, statistics, a dropped column, a login for another server, and the WAL.
ROWS = f"""
    CREATE TABLE users (id serial, email text UNIQUE, team text, old text);
    INSERT INTO users (email, team, old) SELECT '{SECRET}' || n, '{SECRET}', '{SECRET}' FROM generate_series(1, 500) n;
    CREATE TABLE sessions AS SELECT '{SECRET}' AS token FROM generate_series(1, 500);
    CREATE STATISTICS pairs (mcv) ON email, team FROM users;
    ANALYZE;
    ALTER TABLE users DROP COLUMN old;
    CREATE EXTENSION postgres_fdw;
    CREATE SERVER other FOREIGN DATA WRAPPER postgres_fdw;
    CREATE USER MAPPING FOR PUBLIC SERVER other OPTIONS (password '{SECRET}');
    CREATE SUBSCRIPTION feed CONNECTION 'host=other password={SECRET}' PUBLICATION all_rows WITH (connect = false);
    GRANT ALL ON users TO app;
    SELECT pg_create_physical_replication_slot('standby', true);
"""
MASK = "UPDATE users SET email = 'user' || id, team = 'team'; DELETE FROM sessions"


def files_with(text):
    return [path for path in DATA.parent.rglob("*") if path.is_file() and text.encode() in path.read_bytes()]


class Mask(MemberTest):
    def copy(self):
        """Leaves the volume as a copy has it: like a disk after a power cut."""
        self.start()
        self.query_as_superuser(ROWS)
        verifier = self.query_as_superuser("SELECT rolpassword FROM pg_authid WHERE rolname = 'app'")
        kill_all()
        erase("/tmp")
        (DATA.parent / "replaced").mkdir()
        (DATA.parent / "replaced/table").write_text(SECRET)
        self.assertTrue(files_with(SECRET))
        self.environment["FIZZ_MASK"] = "1"
        return verifier

    def check_mask(self, verifier):
        self.must("dbctl", "mask", MASK)
        self.assertEqual(files_with(SECRET) + files_with(verifier), [])

        erase("/var/lib/etcd")
        (SECRETS / "postgres_password").write_text("of-preview")
        self.start()
        login = ("-d", "postgres://app:of-preview@db/app")
        self.assertEqual(self.query("SELECT count(*), min(email) FROM users", *login), "500|user1")
        self.query("INSERT INTO users (id, email) VALUES (0, 'new')", *login)

    def test_no_old_value_is_left_in_the_copy_of_a_primary(self):
        self.check_mask(self.copy())

    def test_no_old_value_is_left_in_the_copy_of_a_standby(self):
        verifier = self.copy()
        (DATA / "standby.signal").touch()
        self.check_mask(verifier)

    def test_a_failed_statement_fails_the_mask_and_quotes_no_row(self):
        self.copy()
        error = self.must_fail("dbctl", "mask", "UPDATE users SET email = team", MASK)
        self.assertIn("duplicate key", error)
        self.assertNotIn(SECRET, error)

    def test_the_real_database_is_never_masked(self):
        self.start()
        self.query_as_superuser(ROWS)
        self.assertIn("would change the real database", self.must_fail("dbctl", "mask", MASK))
        self.assertEqual(self.query("SELECT min(team) FROM users"), SECRET)
