//! The encoding of certificates, since version 5 of the replicated state's encoding.

use fizz_model::{NodeId, WallTime};
use serde::{Deserialize, Serialize};

use crate::state::{
    codec_error::CodecError,
    lists::List,
    records::{CertificateInfo, CertificateRecord, OrderAttempt, OrderFailure, OrderProblem},
};

/// The reasons why an ACME order fails. The index is the encoded number.
const PROBLEMS: [OrderProblem; 8] = [
    OrderProblem::Other,
    OrderProblem::NoAddress,
    OrderProblem::PortClosed,
    OrderProblem::WrongServer,
    OrderProblem::RateLimited,
    OrderProblem::NameRefused,
    OrderProblem::DnsRecord,
    OrderProblem::AuthorityUnreachable,
];

#[derive(Serialize, Deserialize)]
pub(in crate::state) struct CertificateEncoding {
    issued: Option<InfoEncoding>,
    attempt: Option<(u128, u64, Option<[u8; 32]>)>,
    failure: Option<FailureEncoding>,
}

#[derive(Serialize, Deserialize)]
struct InfoEncoding {
    names: List<String>,
    issuer: String,
    not_before: u64,
    not_after: u64,
    renew_at: u64,
}

#[derive(Serialize, Deserialize)]
struct FailureEncoding {
    problem: usize,
    detail: String,
    count: u32,
    retry_at: u64,
}

impl From<&CertificateRecord> for CertificateEncoding {
    fn from(record: &CertificateRecord) -> Self {
        let info = |info: &CertificateInfo| InfoEncoding {
            names: List(info.names.iter().map(ToString::to_string).collect()),
            issuer: info.issuer.clone(),
            not_before: info.not_before.0,
            not_after: info.not_after.0,
            renew_at: info.renew_at.0,
        };
        let failure = |failure: &OrderFailure| FailureEncoding {
            problem: PROBLEMS.iter().position(|known| *known == failure.problem).unwrap_or(0),
            detail: failure.detail.clone(),
            count: failure.count,
            retry_at: failure.retry_at.0,
        };
        let attempt = |attempt: OrderAttempt| (attempt.node.0, attempt.started.0, attempt.tls_alpn);
        Self {
            issued: record.issued.as_ref().map(info),
            attempt: record.attempt.map(attempt),
            failure: record.failure.as_ref().map(failure),
        }
    }
}

impl CertificateEncoding {
    pub(in crate::state) fn into_record(self) -> Result<CertificateRecord, CodecError> {
        let attempt = |(node, started, tls_alpn)| OrderAttempt {
            node: NodeId(node),
            started: WallTime(started),
            tls_alpn,
        };
        Ok(CertificateRecord {
            issued: self.issued.map(InfoEncoding::into_info).transpose()?,
            attempt: self.attempt.map(attempt),
            failure: self.failure.map(FailureEncoding::into_failure).transpose()?,
        })
    }
}

impl InfoEncoding {
    fn into_info(self) -> Result<CertificateInfo, CodecError> {
        Ok(CertificateInfo {
            names: self.names.0.iter().map(|name| name.parse()).collect::<Result<_, _>>()?,
            issuer: self.issuer,
            not_before: WallTime(self.not_before),
            not_after: WallTime(self.not_after),
            renew_at: WallTime(self.renew_at),
        })
    }
}

impl FailureEncoding {
    fn into_failure(self) -> Result<OrderFailure, CodecError> {
        let Self { problem, detail, count, retry_at } = self;
        let unknown = || CodecError::Damaged(format!("order problem {problem}"));
        let problem = *PROBLEMS.get(problem).ok_or_else(unknown)?;
        Ok(OrderFailure { problem, detail, count, retry_at: WallTime(retry_at) })
    }
}
