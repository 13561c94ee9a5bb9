//! The rules that a run can do without.

/// A safety rule that a mutation test disables, to check that the simulation detects the violation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(unreachable_pub, reason = "a method of the public `Storage` takes it")]
pub enum DisabledSafetyRule {
    /// A vote is forgotten.
    Votes,
    /// Promises are forgotten.
    Promises,
    /// A statement hides the highest certificate.
    Certificates,
    /// Another statement is given for the same round.
    Statements,
    /// A signature is sent before its choice is on disk.
    Sync,
    /// A member signs another log, although that is no longer than one it has signed.
    LongerLog,
    /// A server that was rolled back goes on signing.
    RollbackCheck,
    /// Tallies survive the replacement of the ledger.
    Edition,
    /// Members ignore an entry's arrival time.
    ArrivalTimes,
    /// Members ignore the receipts that they have seen before the deadline.
    Receipts,
    /// A new epoch votes before it has the revocations, as in release a84b2e03.
    RevocationGap,
    /// A record in the history is served whatever it proves, as in release a84b2e03.
    UncertifiedRecord,
    /// A new epoch votes on older mails without their closings.
    Closings,
    /// Certificates in closings are ignored.
    InheritedCertificates,
    /// A restart lifts the freeze of a member that has given its closings.
    Freeze,
    /// The choice of the next view is forgotten.
    NextView,
    /// Any signed view with the next number ends an epoch, as in release 6b4504e0.
    Predecessor,
    /// A start need not be later than that of the member's own epoch.
    Boundary,
    /// A start may be any time after that of the member's own epoch.
    StartWindow,
    /// A start ahead of the clock is signed whatever the member has voted for.
    StoredVotes,
    /// A former epoch's quorum certificate is inherited although only the Byzantine member reports it.
    Corroboration,
    /// A revocation covers one encoding of its certificate.
    Encodings,
    /// Revocations are confirmed from the ledger alone.
    SyncedRevocations,
    /// A member denies a verdict although it has a certificate.
    CertifiedDenial,
    /// Like `Corroboration`, and members repeat a leaf whatever its time.
    LeafTime,
    /// Members vote for a later round's leaf however far it is ahead of their clocks, as in release a4cced0b.
    Postdating,
    /// Any certified record ends a mail's import, even if its evidence is missing.
    FinalRecord,
    /// A recovered epoch starts when the operators say.
    StartAfterLoss,
    /// A mail from before some member's start is not taken over, although it is certified.
    CertifiedAfterLoss,
    /// One member less than a quorum leaves a mail to the next epoch.
    ClaimQuorum,
    /// The migration does not freeze a member that has written its claims.
    MigrationFreeze,
    /// A complete import forgets that some members did not know a blank mail's past.
    BlankSince,
    /// One list less completes an import.
    ListQuorum,
    /// One confirmation less acknowledges a revocation.
    RevocationQuorum,
    /// No quorum needs to have signed a snapshot's log.
    SnapshotLog,
    /// Nobody needs to confirm the rest of a snapshot.
    SnapshotHistory,
    /// A direct step ignores the epoch's bounds.
    DirectBounds,
    /// The creation time of a direct vote's mail is not stored.
    DirectCreation,
    /// A direct vote is signed although the epoch has got its end since the step.
    BoundsAfterSync,
    /// A direct vote or statement is stored without its evidence.
    DirectEvidence,
    /// A member freezes while a direct vote is unsynced, and then signs it.
    DirectFreeze,
    /// The next epoch is told only of the mails in the log.
    DirectIndex,
    /// A direct opening may rely on a revoked certificate.
    DirectRevocations,
    /// A valid receipt does not replace a stored one whose X.509 certificate is revoked.
    ReceiptReplacement,
    /// Every receipt gets the arrival time of the mail's first one.
    ReceiptTimes,
    /// A direct vote names a log of its own.
    EmptyLog,
    /// Direct signatures do not advance the signature counter.
    DirectCounter,
    /// The signatures in a call are not noted for the rollback check.
    DirectSignatures,
    /// The log must pass the direct rounds of earlier epochs.
    InheritedDirectRounds,
    /// A statement for the log reports a certificate of a higher round.
    ReportableCertificate,
    /// A statement from before the deadline counts for a direct expiry.
    HastyExpiry,
    /// A lapsed withdrawal or refusal keeps a member from direct rounds.
    LapsedEvidence,
    /// A round's timer runs from the member's own statement.
    QuorumTimer,
    /// A member catches up with a single statement.
    CatchingUp,
    /// A member votes for the first opening that it is shown.
    Proposer,
}
