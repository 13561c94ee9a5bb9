//! English.

use super::{Code, CodeMail, Decline, Ends, Faults, Look, Reading, Texts};

pub(super) const TEXTS: Texts = Texts {
    name: "English",
    months: [
        "January",
        "February",
        "March",
        "April",
        "May",
        "June",
        "July",
        "August",
        "September",
        "October",
        "November",
        "December",
    ],
    date: "{day} {month} {year}, {time} UTC",
    spans: [["day", "days"], ["hour", "hours"], ["minute", "minutes"]],
    remaining: "in {span}",
    from: "From",
    to: "To",
    copy: "Copy to",
    sent: "Sent",
    until: "Can be accepted until",
    languages: "Language",
    footer: "Fairpost certified mail",
    look: Look {
        title: "You have a certified mail",
        meaning: "What accepting means",
        you_read: "You can read the mail at once, save it, or have it delivered to your mailbox.",
        sender_proves: "{sender} gets a proof that you have accepted it, with the time. You can't take that back.",
        nothing_yet: "So far nothing has happened: opening this page confirms nothing, and you can also decline.",
        otherwise: "If you neither accept nor decline it in time, the mail stays closed for good, and {sender} is told so.",
        accepted: "You have accepted this mail",
        read_again: "You can read it again. It is shown to you alone, so we send you a new code first.",
        late: "The time to accept this mail is over",
        late_help: "It could be accepted until {until}. Did you accept it before, and no answer came? Then have a code sent, and we find out.",
    },
    code: Code {
        first: "Show that it is you",
        why: "We send a code with six digits to {recipient}. That does not accept the mail yet.",
        send: "Send me the code",
        second: "Type the code",
        label: "Code from the mail (six digits)",
        hint: "We sent it to {recipient}. It is good until {time}.",
        accept: "Accept and read the mail",
        read: "Read the mail",
        ask: "Find out",
        decline: "Decline the mail",
        missed: "No mail with a code? Look into the spam folder, or have a new code sent. Then only the new one is good.",
        again: "Send a new code",
        missing: "Type the six digits that stand in the mail from us.",
        wrong: "This code is not right. Type the one from our newest mail. You can try {left} more times.",
        old: "This code is not good any more. Have a new one sent.",
        closed: "A wrong code was typed ten times. To protect your mail, no code is taken until {time}. Come back to this page after that, and have a new code sent. Was it not you? Then somebody else knows the link to this page. Without a code from your mailbox nobody can read or accept the mail.",
        too_many: "Five codes were sent within an hour. Use the one from our newest mail, or have another one sent after {time}.",
        bounced: "The mail with the code could not be delivered to {recipient}. Check that your mailbox has room \
                  and accepts our mails, then have a new code sent.",
        unsent: "The code could not be sent just now. Nothing is lost: try again in a few minutes.",
    },
    decline: Decline {
        title: "Decline this mail for good?",
        meaning: "You will never be able to read it, and {sender} gets a proof that you have declined it. This can't be undone.",
        sure: "Yes, decline it for good",
        back: "No, go back",
    },
    ends: Ends {
        expired: [
            "This mail can't be opened any more",
            "It could be accepted until {until}, and nobody did. If you need it, ask {sender} to send it again.",
        ],
        withdrawn: [
            "This mail was called off",
            "{sender} has called it off before it was accepted. It can't be opened any more, and you need not do anything.",
        ],
        undeliverable: [
            "This mail could not be delivered",
            "A mail server reported that the invitation did not reach you, so the mail was withdrawn \
             automatically. It can't be opened any more. If you need it, ask {sender} to send it again.",
        ],
        refused: [
            "You have declined this mail",
            "It can't be opened any more, and {sender} has a proof that you declined it. If you need it after all, ask {sender} to send it again.",
        ],
    },
    faults: Faults {
        no_mail: [
            "There is no mail behind this link",
            "Perhaps a part of the link is missing: open it once more from the mail that you got. Mails are kept here for a limited time only. If yours is old, ask its sender to send it again.",
        ],
        later: [
            "That did not work yet. Please try again",
            "The servers that record your answer can't be reached just now. Nothing is lost. You can safely press the button again: your answer counts once.",
        ],
        try_again: "Try again",
        undecided: [
            "It is not decided yet",
            "Your answer came very late, and the servers are still finding out whether it counts. Try again in a few minutes.",
        ],
        identify: [
            "Please show again that it is you",
            "After a code the mail is shown for an hour. Have a new code sent. Did you type one just now? Then your browser keeps no cookies: allow them for this page.",
        ],
        elsewhere: [
            "Nothing was done",
            "The request came from another website. Open the link from your mail, and go on from there.",
        ],
        certificate_rejected: [
            "This mail can't be answered",
            "A certificate that it depends on was revoked or is no longer valid, so your answer was not recorded. \
             That is not your fault, and trying again will not help. Ask {sender} to send the mail again.",
        ],
        foreign_key: [
            "This mail can't be opened here",
            "It is sealed for a key of yours that this service does not have. Open the attachment of the \
             invitation with the program fairpost, or ask {sender} to send the mail again.",
        ],
        ours: [
            "Something went wrong here",
            "It is not your fault, and your mail is not lost. Try again in a few minutes. If it stays like this, tell whoever runs this service.",
        ],
        fraud: [
            "This mail does not hold what was signed",
            "{sender} has signed one mail and locked up another, so it can't be shown. That is not your fault, and it can be proved. Ask {sender} for an explanation.",
        ],
        fraud_proof: [
            "Keep the proof",
            "Save both files. With them anybody can check what {sender} did, also without this page, by the program fairpost:",
        ],
        back: "Back to the mail",
    },
    read: Reading {
        no_subject: "(no subject)",
        text: "Text of the mail",
        pictures: "Pictures from the internet are not loaded, since they would tell the sender when and where you read.",
        alone: "Show the text on a page of its own",
        cut: "The text is very long, and only its beginning is shown. Download the whole mail to read all of it.",
        empty: "The mail has no text.",
        unreadable: "This mail can't be shown here. Download it, and open it with your mail program.",
        files: "Attachments",
        file: "Attachment {number}",
        forwarded: "Forwarded mail",
        keep: "Keep the mail",
        whole: "Download the whole mail",
        whole_help: "As a file (.eml) that mail programs open.",
        deliver: "Deliver it to my mailbox",
        deliver_help: "We send it to {recipient} as an ordinary mail, with all attachments.",
        delivered: ["The mail is on its way", "It will be in the mailbox of {recipient} in a moment."],
        undelivered: [
            "The mail could not be sent",
            "It is still here. Try again in a few minutes, or download it.",
        ],
        leave: "Close the mail",
        leave_help: "Does somebody else use this computer as well? Then close the mail before you go.",
        left: ["The mail is closed", "To read it again, open the link from your mail."],
        to_mail: "Back to the mail",
    },
    mail: CodeMail {
        name: "Certified mail",
        subject: "Your code for the mail from {sender}",
        text: "Your code: {code}\n\n\
               Type it on the page that has asked for it:\n{link}\n\n\
               It is good for 15 minutes, and shows that the certified mail from {sender} reaches you and nobody else.\n\n\
               You did not ask for a code? Then do nothing. Give the code to nobody: with it somebody could accept the mail in your name.\n",
    },
};
