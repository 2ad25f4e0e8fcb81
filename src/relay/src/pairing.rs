//! Both sides of accepting an invitation: the two clusters exchange their rosters.

use std::{io, net::SocketAddr, time::Duration};

use fizz_federation::{Hello, Invitation, PrivateKey, Purpose, Refusal};
use fizz_model::{LinkId, federation::Roster};
use futures_util::{StreamExt, stream::FuturesUnordered};
use tokio::time::timeout;

use crate::{
    LinkError,
    link::{self, HANDSHAKE_TIMEOUT},
    relay::Relay,
    tls::{Stream, Tls},
};

/// How long the host's daemon may take to record the new neighbour.
const RECORD_TIMEOUT: Duration = Duration::from_secs(10);

/// Accepts an invitation at the first of these addresses that answers, and returns the host's roster. It may be repeated
/// with the same nodes until they open a session. The error has the failure of each address that was tried.
pub async fn accept_invitation(
    invitation: &Invitation,
    addresses: &[SocketAddr],
    roster: &Roster,
) -> Result<Roster, Vec<(SocketAddr, LinkError)>> {
    let key = PrivateKey(rand::random());
    let link = invitation.link;
    let endorsement = invitation.guest_key.endorse(link, &key.public());
    let key = &key;
    let hello = &Hello { link, endorsement, purpose: Purpose::Pair };
    let dial = |address| async move {
        let dialled =
            async { link::dial(&Tls::new(key)?, address, hello, |it| it == invitation.host).await };
        (address, dialled.await)
    };
    let mut attempts: FuturesUnordered<_> = addresses.iter().copied().map(dial).collect();
    let mut errors = vec![];
    while let Some((address, dialled)) = attempts.next().await {
        let exchange = async {
            let mut stream = dialled?.stream;
            link::send(&mut stream, roster).await?;
            let answer = timeout(
                RECORD_TIMEOUT + HANDSHAKE_TIMEOUT,
                link::receive::<Result<_, Refusal>>(&mut stream),
            );
            Ok(answer.await.map_err(io::Error::from)???)
        };
        match exchange.await {
            Ok(roster) => return Ok(roster),
            Err(error) => errors.push((address, error)),
        }
    }
    Err(errors)
}

/// Serves the holder of a link's invitation. It succeeds once the daemon trusts exactly the nodes that it has named.
pub(crate) async fn serve(relay: &Relay, link: LinkId, stream: &mut Stream) -> io::Result<()> {
    let offered: Roster = timeout(HANDSHAKE_TIMEOUT, link::receive(stream)).await??;
    if relay.settings().config.links.get(&link).is_some_and(|link| link.trusted.is_empty()) {
        relay.state().unconfirmed.insert(link);
    }
    relay.record(link, |activity| {
        activity.acceptance = activity.acceptance.take().or(Some(offered.clone()))
    });
    let recorded =
        relay.until(|config| config.links.get(&link).is_none_or(|it| !it.trusted.is_empty()));
    let _ = timeout(RECORD_TIMEOUT, recorded).await;
    relay.record(link, |activity| drop(activity.acceptance.take_if(|waiting| *waiting == offered)));
    let is_open = relay.state().unconfirmed.contains(&link);
    let config = &relay.settings().config;
    let answer = match config.links.get(&link) {
        None => Err(Refusal::Unknown),
        Some(link) if is_open && link.trusted == offered.nodes => Ok(config.roster_for(link)),
        Some(link) if link.trusted.is_empty() => Err(Refusal::Busy),
        Some(_) => Err(Refusal::Used),
    };
    timeout(HANDSHAKE_TIMEOUT, link::send(stream, &answer)).await?
}
