//! The first words of tasks' names. A word exists only together with its priority, and the queue leases all of them.

/// What a task competes with.
#[derive(Clone, Copy)]
pub(crate) enum Class {
    /// A person waits for it.
    Awaited = 0,
    /// Any other mail through the relay.
    BulkMail = 1,
    Background = 2,
}

#[derive(Clone, Copy)]
pub(crate) struct Family {
    word: &'static str,
    class: Class,
    /// One digit: how many turns of its class a task takes. So a domain sends three invitations for each notice.
    step: u8,
}

impl Family {
    pub(crate) const fn word(self) -> &'static str {
        self.word
    }

    /// How the names of its lanes begin.
    pub(crate) fn lane(self) -> String {
        format!("{}{}", self.class as u8, self.step)
    }
}

macro_rules! families {
    ($($name:ident: $word:literal, $class:ident, $step:literal;)*) => {
        $(pub(crate) const $name: Family = Family { word: $word, class: Class::$class, step: $step };)*
        pub(crate) const ALL: &[Family] = &[$($name),*];
    };
}

families! {
    ACCEPTED: "accepted", Awaited, 1;
    UNFINISHED: "unfinished", Awaited, 1;
    RESEND: "resend", Awaited, 1;
    DELIVER: "deliver", BulkMail, 1;
    RETRY: "retry", BulkMail, 1;
    REINVITE: "reinvite", BulkMail, 1;
    NOTIFY: "notify", BulkMail, 3;
    REPORT: "report", BulkMail, 3;
    COPY: "copy", BulkMail, 3;
    REMIND: "remind", BulkMail, 3;
    POST: "post", Background, 1;
    CALL: "call", Background, 1;
    CALL_REPORT: "call-report", Background, 1;
    FOLLOW: "follow", Background, 2;
    WITHDRAW: "withdraw", Background, 2;
    ROW: "row", Background, 3;
    SUMMARY: "summary", Background, 3;
    REISSUE: "reissue", Background, 4;
}
