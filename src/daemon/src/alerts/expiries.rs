//! Finds the ends of the credentials that the view does not show, as they are encrypted or in files.

use std::{fs, sync::Arc, time::Duration};

use fizz_alerts::{ExpiringCredential, Expiry};
use fizz_certificates::Bundle;
use fizz_io::tick;
use tokio::time::sleep;
use zeroize::Zeroizing;

use crate::{
    activity::Activity, clock::Clock, config::TlsFiles, evidence::SharedEvidence,
    members::ClusterAdmin, services::Services, tasks,
};

/// The time between two searches, and between those while something is a problem, which a person may solve at any time.
const INTERVAL: Duration = Duration::from_secs(3_600);
const PROBLEM_INTERVAL: Duration = Duration::from_secs(20);

/// Gives the status the join tokens and the API's own certificate that end soon.
pub(crate) struct Expiries {
    admin: Arc<ClusterAdmin>,
    api_files: Option<TlsFiles>,
    evidence: SharedEvidence,
    clock: Clock,
}

impl Expiries {
    pub(crate) fn new(services: &Services) -> Self {
        Self {
            admin: Arc::clone(&services.admin),
            api_files: services.config.api.tls.clone(),
            evidence: services.evidence.clone(),
            clock: services.clock,
        }
    }

    /// Runs until the daemon stops.
    pub(crate) async fn watch(self, activity: Activity) {
        loop {
            let files = self.api_files.clone();
            let certificate = activity.run(tasks::blocking(move || of_certificate(&files?))).await;
            let mut expiries = self.of_join_tokens();
            expiries.extend(certificate.ok().flatten());
            let now = self.clock.now().wall;
            expiries.retain(|expiry| expiry.is_problem(now));
            let interval = if expiries.is_empty() { INTERVAL } else { PROBLEM_INTERVAL };
            self.evidence.lock().record_expiries(expiries);
            sleep(tick::until_next(interval)).await;
        }
    }

    fn of_join_tokens(&self) -> Vec<Expiry> {
        let usable = self.admin.list_tokens().into_iter().filter(|token| {
            !token.revoked && !token.stale && (token.uses == 0 || token.used < token.uses.into())
        });
        let expiries = usable.map(|token| Expiry {
            credential: ExpiringCredential::JoinToken(token.id),
            start: token.created,
            end: token.expires,
        });
        expiries.collect()
    }
}

/// The listener reports files that it can't use.
fn of_certificate(files: &TlsFiles) -> Option<Expiry> {
    let key = Zeroizing::new(fs::read_to_string(&files.key).ok()?);
    let info = Bundle::join(&fs::read_to_string(&files.certificate).ok()?, &key).ok()?.info;
    let credential = ExpiringCredential::ApiCertificate;
    Some(Expiry { credential, start: info.not_before, end: info.not_after })
}
