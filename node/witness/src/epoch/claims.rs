//! Converts a finished hand-over of levels 2 and 3 into what an [import](super::import) would have stored.
//!
//! There each old member **claimed** all exchanges that it had voted for, or still might. An exchange that a quorum
//! has left out has no quorum certificate in the old epoch, and never gets one: an honest member of that quorum would
//! have to vote for it. The migration keeps that member's promise by freezing it. All other exchanges are blocked.
//!
//! Tests: the model `closing`, and the simulation's `epochs::migration`.

use fairpost_proto::ids::Timestamp;

/// Which exchanges stay with earlier epochs.
#[derive(Debug)]
pub struct KeptMails<C> {
    /// All exchanges that were created up to this time.
    pub records_complete_after: Timestamp,
    /// And those that at least `min_claimants` of these members claim.
    pub claims: Vec<C>,
    pub min_claimants: usize,
}

impl<C> KeptMails<C> {
    /// Combines the old members' claims, each with the time after which it covers exchanges. `None` if there are fewer
    /// than `quorum`.
    pub fn from_claims(mut claims: Vec<(Timestamp, C)>, quorum: usize, boundary: Timestamp) -> Option<Self> {
        claims.sort_by_key(|(records_complete_after, _)| *records_complete_after);
        let (records_complete_after, _) = *claims.get(quorum.checked_sub(1)?)?;
        let covering = claims.into_iter().filter(|(other, _)| *other <= records_complete_after);
        let claims: Vec<C> = covering.map(|(_, claims)| claims).collect();
        // A Byzantine member can report any time, which must not block the mails of later epochs.
        Some(Self {
            records_complete_after: records_complete_after.min(boundary),
            min_claimants: claims.len() + 1 - quorum,
            claims,
        })
    }
}
