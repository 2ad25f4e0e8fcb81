//! Shows and sets the cluster's ACME account, for the API. The account is stored as a sealed secret.

use fizz_api as api;
use fizz_certificates::acme::{Account, Registration};
use fizz_cluster::state::SecretPath;
use fizz_node::{CERTIFICATES, CertificateRequest, Refusal};
use fizz_wire as wire;
use futures_util::future::BoxFuture;

use super::store::CertificateStore;

impl api::Acme for CertificateStore {
    fn account(&self) -> Result<Option<wire::AcmeAccount>, Refusal> {
        Ok(self.stored_account().map_err(Refusal::Conflict)?.map(wire_account))
    }

    fn register(
        &self,
        registration: Registration,
    ) -> BoxFuture<'_, Result<wire::AcmeAccount, Refusal>> {
        Box::pin(async move {
            let conflict = |why: &dyn std::fmt::Display| Refusal::Conflict(why.to_string());
            // Check first that the account can be stored, so that none is created in vain.
            self.node.view().state.supports(CERTIFICATES).map_err(|error| conflict(&error))?;
            let vault = self.vault.get().map_err(|error| conflict(&error))?;
            let current = self.stored_account().map_err(Refusal::Conflict)?;
            let is_new_authority =
                current.as_ref().is_none_or(|current| current.directory != registration.directory);
            let account = Account::register(registration, current).await;
            let account = account
                .map_err(|why| Refusal::Conflict(format!("can't set the account: {why}")))?;
            let json = account.to_json().map_err(Refusal::Conflict)?;
            let sealed =
                vault.seal(&SecretPath::AcmeAccount, &json).map_err(|error| conflict(&error))?;
            self.request(CertificateRequest::SetAccount { sealed, is_new_authority }).await?;
            Ok(wire_account(account))
        })
    }
}

fn wire_account(account: Account) -> wire::AcmeAccount {
    wire::AcmeAccount { email: account.email, directory: account.directory }
}
