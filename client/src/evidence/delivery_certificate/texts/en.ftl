### The delivery certificate, in English.

certificate-title = Certificate for a certified e-mail
certificate-issued-for = Issued by { $provider } for { $customer }
certificate-recipient-copy = Recipient's copy
certificate-code-points =
    Characters that the fonts lack are printed as their Unicode code points, in the form [U+…].
certificate-continued = How to check this certificate: see the next page
certificate-page = Page { $page } of { $pages }

## Outcomes: heading, sentence, and the label of the recorded time

certificate-posted-heading = Signed and time-stamped
certificate-posted =
    This signed mail from { $from } to { $to } existed at the time below. That does not prove that it was sent.
certificate-posted-time = Existed no later than
certificate-released-heading = Delivered
certificate-released =
    { $to } accepted this mail from { $from } before the deadline, according to a receipt signed in the recipient's
    name.
certificate-released-time = Accepted
certificate-refused-heading = Refused
certificate-refused =
    { $to } declined this mail from { $from }, according to a refusal signed in the recipient's name. The servers will
    not unlock it.
certificate-refused-time = Refused
certificate-expired-heading = Not accepted in time
certificate-expired =
    No acceptance of this mail from { $from } to { $to } was recorded before the deadline. The servers will not unlock
    it.
certificate-expired-time = Expired
certificate-withdrawn-heading = Withdrawn
certificate-withdrawn =
    This mail from { $from } to { $to } was withdrawn before it was accepted. The servers will not unlock it.
certificate-withdrawn-time = Withdrawn
certificate-undeliverable-heading = Withdrawn as undeliverable
certificate-undeliverable =
    This mail from { $from } to { $to } was withdrawn. The sender's provider states that it could not be delivered.
certificate-undeliverable-time = Withdrawn
certificate-lead-sender =
    This relies on the servers of “{ $cluster }”, and on “{ $authority }”, which identified the sender.
certificate-lead-relies =
    This relies on “{ $authority }”, which identified the recipient. No second provider has confirmed it.
certificate-lead-confirmed = Confirmed by “{ $authority }”, as second provider.
certificate-discloses-heading = This file discloses the letter
certificate-discloses = Anybody who gets it, including the recipient, can read the letter without accepting it.

## What the cluster proves

certificate-proved = Proved by the certifying servers
certificate-proof-details = Details of the proof
certificate-number = Mail number
certificate-from = From
certificate-to = To
certificate-deadline = Deadline
certificate-created = Sealed
certificate-created-value = { $time } (by the sender's clock)
certificate-recipient = Recipient identified by
certificate-sender = Sender identified by
certificate-certified = { $authority }, which certified the signing key for { $address }
certificate-nobody = nobody: this proof has no signature of the recipient
certificate-decided-by = Decided by
certificate-confirmed-by = Time-stamped by
certificate-servers = { $names }: { $count } of the { $members } servers of “{ $cluster }”
certificate-exchange = Exchange
certificate-cluster = Cluster
certificate-times-utc = All times are in UTC. Local clocks may differ from it by hours.
certificate-times-local = Time zone, unless a time names another: { $zone }.
certificate-relies = The identity services (certificate authorities, CAs) that this proof relies on
certificate-ca-powers = What this CA can do
certificate-ca-as-sender = Its operator could have signed in the sender's name.
certificate-ca-as-recipient = Its operator could have signed in the recipient's name.
certificate-ca-states = What this CA states
certificate-ca-authenticated = It authenticated the recipient by { $method }.
certificate-ca-any = It may certify any address.
certificate-ca-only = It may certify only { $domains }.
certificate-ca-only-more = It may certify only certain domains: { $domain } and { $count } more.
certificate-ca-only-some = It may certify only certain domains ({ $count } in all).
certificate-ca-fingerprint = Its fingerprint
certificate-caution = Caution
certificate-ca-bypassed = The servers know an identity service specifically for { $domain }, which was not used.
certificate-ca-same = One identity service identified both parties. Its operator could have made this proof alone.
certificate-confirmer = Confirmed by
certificate-confirmer-value =
    { $authority }, which states that it checked the recipient's mailbox and got the same answer on { $time }

## The content

certificate-content = The mail that the sender signed
certificate-subject = Subject
certificate-message-id = Message-ID
certificate-attachment = Attachment
certificate-attachment-value = { $name } ({ $bytes } bytes)
certificate-unnamed = without a name
certificate-attachments = Attachments
certificate-no-attachments = none
certificate-unlisted-attachments = not listed, because the mail has too many parts or nests them too deeply
certificate-more-attachments = { $count } more, which are not listed here

## The provider's word

certificate-stated = Stated by the provider, not proved by the servers
certificate-stated-subject = (as the sender states it; not proved) { $subject }
certificate-event-proved = { $event } (proved above)
certificate-event-submitted = Received from the sender
certificate-event-invitation-sent = Invitation handed to the mail server
certificate-event-link-sent = Invitation sent as a link only, without the sealed mail
certificate-event-server-accepted = Invitation accepted by the recipient's mail server
certificate-event-invitation-relayed = Invitation accepted by the next mail server (not known to be the recipient's)
certificate-event-invitation-filtered = Invitation with attachment refused
certificate-event-provider-refused = A mail server refused mail from the provider
certificate-event-invitation-held = Invitation reported as held by a filter
certificate-event-forwarding-failed = Invitation bounced at a forwarding address
certificate-event-reminder-bounced = Reminder or later invitation bounced
certificate-event-reply-received = Reply to the invitation received (author not verified)
certificate-event-report-received = Delivery report received that could not be interpreted
certificate-event-code-failed = Code could not be delivered by e-mail
certificate-event-sms-failed = Problem sending the code by SMS
certificate-event-login-failed = Required sign-in failed
certificate-event-confirmer-failed = Confirmation by the second provider failed
certificate-event-answer-failed = The recipient's answer could not be recorded
certificate-event-outage = Service outage
certificate-event-outage-corrected = Retracted statement: service outage
certificate-event-records-lost = Provider’s records lost
certificate-event-undecidable = Acceptance no longer possible, for technical reasons
certificate-event-link-disabled = Recipient's link disabled by the provider
certificate-event-provider-withdrew = Withdrawal requested by the provider
certificate-event-content-erased = Content erased by the provider
certificate-event-invitation-late = Invitation sent late, which shortened the time to answer
certificate-event-invitation-unsent = Invitation not sent before the deadline
certificate-event-invitation-unconfirmed = Not known whether the invitation was sent
certificate-event-page-failed = The recipient's page showed a technical error
certificate-event-mail-unavailable = The provider's copy of the mail was missing or damaged
certificate-event-chose-to-accept = Recipient chose to accept
certificate-event-chose-to-decline = Recipient chose to decline
certificate-event-confirmation-awaited = Answer awaited confirmation by a second provider
certificate-event-display-failed = The accepted mail could not be shown
certificate-event-displayed = The accepted mail was shown
certificate-event-notice-failed = Notice of the acceptance could not be delivered to the recipient
certificate-event-until = { $event } until { $until }
certificate-timeline = Timeline
certificate-see-details = See the timeline at the end
certificate-obstacle-outage = The provider states that its service had an outage from { $from } until { $until }.
certificate-obstacle-outages = It was not the only one.
certificate-obstacle-outage-corrected = The provider has corrected an earlier statement on an outage.
certificate-obstacle-records-lost = The provider states that its records of part of this time are lost.
certificate-obstacle-undecidable = The provider states that it stopped taking answers, for technical reasons.
certificate-obstacle-link-disabled =
    The provider states that it disabled the recipient's link before the deadline, which may have prevented an answer.
certificate-obstacle-provider-withdrew = The provider states that it requested the withdrawal itself.
certificate-obstacle-late = The provider states that it sent the invitation late, which shortened the time to answer.
certificate-obstacle-unsent = The provider states that it could not send the invitation before the deadline.
certificate-obstacle-unconfirmed =
    The provider states that it does not know whether it sent the invitation, so the recipient may never have learned
    of this mail.
certificate-obstacle-delayed =
    The provider states that the invitation was delayed, and that no delivery was reported in time. The recipient may
    not have known of this mail.
certificate-obstacle-bounced =
    The provider states that the invitation came back as undeliverable. The recipient may not have known of this mail.
certificate-obstacle-blocked =
    The provider states that a mail server refused or held back the invitation. The recipient may not have known of this
    mail.
certificate-obstacle-mail =
    The provider states that its copy of the mail was missing or damaged, which may have prevented an answer.
certificate-obstacle-accept =
    The provider states that the recipient chose to accept this mail, but that this answer was not completed.
certificate-obstacle-decline =
    The provider states that the recipient chose to decline this mail, but that this answer was not completed.
certificate-obstacle-unrecorded =
    The provider states that it has no record of this answer, which was signed with a key that one of its own CAs
    certified.
certificate-obstacle-display =
    The provider states that a technical fault kept it from showing the accepted mail. See its statements below.
certificate-obstacle =
    The provider states that an attempt to answer this mail met a technical obstacle. See its statements below.
certificate-event-invitation-bounced = Invitation bounced
certificate-event-invitation-delayed = Invitation delayed
certificate-event-authenticated = Recipient authenticated
certificate-event-reminder-sent = Reminder sent
certificate-event-code-sent = Code sent by e-mail
certificate-event-sms-code-sent = Code handed to the SMS service
certificate-more-events = { $count } more events are not listed here
certificate-authenticated = Recipient authenticated by
certificate-method-email-code = the link in the invitation, and a code sent to the same mailbox
certificate-method-passphrase = access to the mailbox, and a passphrase from the sender
certificate-method-sms-code = access to the mailbox, and a code sent by SMS
certificate-method-openid-connect = access to the mailbox, and a login with OpenID Connect
certificate-method-program = an API key: a program answered, not a person
certificate-verified-name = Verified name
certificate-reference = Sender's reference
certificate-content-proof = Proof of the content
certificate-content-in-opening =
    Not in this file. Also needed: the sender's .opening file, or a certificate that contains the letter.
certificate-content-in-sealed-mail = Too large for this file. Also needed: the encrypted mail (the .fairpost file).
certificate-letter-digest = SHA-256 of the letter
certificate-sender-key = Sender's key
certificate-recipient-key = Recipient's key
certificate-key-held = held by the provider
certificate-operators = Servers run by
certificate-operators-unnamed = not stated: ask the provider
certificate-published = Cluster ID published at

## Limits

certificate-not-proved = What it does not prove
certificate-not-read = that anybody has read the mail, or agrees with it
certificate-not-known = that the recipient knew what the mail says
certificate-not-who = which person answered, or who held the signing key: only an address is certified
certificate-not-confirmer = that the confirming provider's certificate had not been revoked
certificate-not-owners = that the servers and identity services have different owners
certificate-not-silence = why no answer was recorded, or that the recipient could reach the service at all times
certificate-not-sent = that the mail was sent, or that it arrived
# Unused, but providers' overrides may name it.
certificate-not-arrived = that the mail arrived in the recipient's mailbox
certificate-not-why = who withdrew the mail, and why: that is the provider's statement
certificate-not-opened =
    that the sealed mail would have opened to this content: it proves only that the sender signed this content

## Embedded files

certificate-inside = What is inside
certificate-attached = Attached to this file: { $files }.
certificate-file-proof = the proof
certificate-file-posting = the proof of posting
certificate-file-mail = the sealed mail
certificate-file-opening = the mail with the opening of its commitment
certificate-mail-absent = The mail is not inside.
certificate-mail-readable = Whoever has this file can read the mail.
certificate-mail-shown = The verification page shows and prints the mail's text.
certificate-mail-locked = This file does not open the mail.

## Verification

certificate-check = How to check it
certificate-unsealed =
    This page only sums up, and anybody could print one like it. What counts is the proof inside this file.
certificate-sealed =
    This file was issued with an electronic seal, which PDF readers show. If the seal is missing or broken, anybody may
    have edited these pages. The proof inside does not depend on it. A printout has neither.
certificate-check-page = Drop this file on the Fairpost verification page, which uploads nothing:
certificate-check-command =
    Anybody can check the proof without a network, with the Fairpost verification page (verify.html) or the free program
    fairpost:
certificate-check-trust =
    The file cluster.trust says which servers are meant. Get it from their operators, or from somebody else whom you
    trust: not from whoever gave you this certificate.
certificate-help = Help

## Dates. The lists begin with Monday and January

certificate-moment = { $weekday }, { $day } { $month } { $year }, { $time } { $zone }
certificate-day = { $day } { $month } { $year }
certificate-clock = { $time } { $zone }
certificate-weekdays = Monday Tuesday Wednesday Thursday Friday Saturday Sunday
certificate-months = January February March April May June July August September October November December
