//! Jobs in real containers. The simulator and the tests of `fizz_reconcile` have their retries and missed runs.

use super::Stack;

const JOBS: &str = r#"
services:
  migrate:
    image: busybox
    command: ["sh", "-c", "echo migrated >> /data/log"]
    volumes: ["data:/data"]
    x-fizz:
      job: {timeout: 5m}
  app:
    image: busybox
    command: ["sleep", "3600"]
    stop_grace_period: 0s
    volumes: ["data:/data"]
    depends_on:
      migrate: {condition: service_completed_successfully}
  report:
    image: busybox
    command: ["touch", "/data/report"]
    volumes: ["data:/data"]
    x-fizz:
      cron: {schedule: "* * * * *"}
volumes:
  data:
"#;

mod smoke {
    use super::*;

    #[test]
    fn a_job_runs_once_and_a_scheduled_job_runs_by_itself() {
        let stack = Stack::new("jobs", JOBS);
        stack.up();
        assert_eq!(stack.exec("app-1", "cat /data/log").trim(), "migrated");
        stack.up();
        stack.wait_until("the scheduled job has run", |stack| {
            stack.exec("app-1", "ls /data").contains("report")
        });
        assert_eq!(stack.exec("app-1", "cat /data/log").trim(), "migrated");
        stack.down();
    }
}
