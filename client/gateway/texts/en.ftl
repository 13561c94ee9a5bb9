### English. Every other language has the same ids and variables. A line break within a text counts as a space.

## Names, dates and labels

language-name = English
service-name = Certified mail
date = { $day } { $month } { $year }, { $time } { $zone }
day = { $day } { $month } { $year }
month-1 = January
month-2 = February
month-3 = March
month-4 = April
month-5 = May
month-6 = June
month-7 = July
month-8 = August
month-9 = September
month-10 = October
month-11 = November
month-12 = December
in-days = { $count ->
    [one] in { $count } day
   *[other] in { $count } days
}
in-hours = { $count ->
    [one] in { $count } hour
   *[other] in { $count } hours
}
in-minutes = { $count ->
    [one] in { $count } minute
   *[other] in { $count } minutes
}
label-from = From
label-to = To
label-copy = Copy to
label-sent = Sent
label-until = Can be accepted until
label-number = Mail number
label-languages = Language
label-help = Help
label-privacy = Privacy
label-legal = Legal notice
label-provider = Certified mail service by { $provider }
label-verified = verified address

## The invitation, reminders and the code mail

invitation-subject = Certified mail from { $sender }
invitation-page = It opens on this page:
invitation-looking =
    Looking at the page confirms nothing. It shows who writes, and what it means to confirm; then you decide.
invitation-decline = If you don't want the mail, you can decline it there, or do nothing.
invitation-program =
    Your mail provider's service for certified mail opens it. If you use the program fairpost yourself, save the
    attachment, and begin with:
invitation-late = Looking at it confirms nothing. After that time it stays shut.
invitation-what =
    { $sender } has sent you a certified mail. You can read it once you have confirmed that you received it.
invitation-button = View the certified mail
invitation-safety = We never ask for the password of your mailbox, or for a payment.
invitation-attachment =
    The attachment message.fairpost is the mail itself, encrypted. You don't need to open it. Keep it: it lets you
    check later that the mail was not changed.
reminder-subject = Reminder: certified mail from { $sender }
reminder-title = A certified mail is waiting for you
reminder-what = You have not yet accepted or declined the certified mail from { $sender }.
reminder-earlier = Open our earlier mail "{ $subject }" to answer it.
code-mail-subject = Your code for the mail from { $sender }
code-mail-code = Your code:
code-mail-where = Type it on the page that has asked for it:
code-mail-validity = The code is valid for 15 minutes, for the certified mail from { $sender }.
code-mail-warning =
    You did not ask for a code? Then do nothing. Give the code to nobody: with it somebody could accept the mail in
    your name.

## The recipient's pages

look-title = You have a certified mail
look-meaning = What accepting means
look-you-read = You can read the mail at once, save it, or have it delivered to your mailbox.
look-sender-proves = { $sender } gets a proof that you have accepted it, with the time. You can't take that back.
look-nothing-yet = So far nothing has happened: opening this page confirms nothing, and you can also decline.
look-otherwise =
    If you neither accept nor decline it in time, the mail stays closed for good, and { $sender } is told so.
look-accepted = You have accepted this mail
look-read-again = You can read it again. It is shown to you alone, so we send you a new code first.
look-late = The time to accept this mail is over
look-late-help =
    It could be accepted until { $until }. Did you accept it before, and no answer came? Then have a code sent, and we
    find out.
code-first = Show that it is you
code-why = We send a code with six digits to { $recipient }. That does not accept the mail yet.
code-send = Send me the code
code-second = Type the code
code-label = Code from the mail (six digits)
code-hint = We sent it to { $recipient }. It is good until { $time }.
code-accept = Accept and read the mail
code-read = Read the mail
code-ask = Find out
code-decline = Decline the mail
code-missed = No mail with a code? Look into the spam folder, or have a new code sent. Then only the new one is good.
code-again = Send a new code
code-missing = Type the six digits that stand in the mail from us.
code-wrong = This code is not right. Type the one from our newest mail. You can try { $left } more times.
code-old = This code is not good any more. Have a new one sent.
code-closed =
    A wrong code was typed ten times. To protect your mail, no code is taken until { $time }. Come back to this page
    after that, and have a new code sent. Was it not you? Then somebody else knows the link to this page. Without a
    code from your mailbox nobody can read or accept the mail.
code-too-many =
    Five codes were sent within an hour. Use the one from our newest mail, or have another one sent after { $time }.
code-bounced =
    The mail with the code could not be delivered to { $recipient }. Check that your mailbox has room and accepts our
    mails, then have a new code sent.
code-unsent = The code could not be sent just now. Nothing is lost: try again in a few minutes.
decline-title = Decline this mail for good?
decline-meaning =
    You will never be able to read it, and { $sender } gets a proof that you have declined it. This can't be undone.
decline-sure = Yes, decline it for good
decline-back = No, go back
end-expired-title = This mail can't be opened any more
end-expired = It could be accepted until { $until }, and nobody did. If you need it, ask { $sender } to send it again.
end-withdrawn-title = This mail was called off
end-withdrawn =
    { $sender } has called it off before it was accepted. It can't be opened any more, and you need not do anything.
end-undeliverable-title = This mail could not be delivered
end-undeliverable =
    A mail server reported that the invitation did not reach you, so the mail was withdrawn automatically. It can't be
    opened any more. If you need it, ask { $sender } to send it again.
end-refused-title = You have declined this mail
end-refused =
    It can't be opened any more, and { $sender } has a proof that you declined it. If you need it after all, ask
    { $sender } to send it again.
copy-link = Download your certificate (PDF)
copy-help = It records what became of this mail and when. Anybody can verify it.
copy-later-title = The certificate is not ready yet
copy-later = Nothing is lost. Try again in a few minutes.

## The second factor

factor-title = Confirm your identity
factor-continue = Continue
factor-closed = There were ten wrong tries. To protect your mail, the next one is possible at { $time }.
factor-passphrase = You also need a passphrase, which { $sender } gives you separately.
factor-passphrase-label = Passphrase
factor-passphrase-wrong = This passphrase is not right. Tries left: { $left }.
factor-sms = You also need a code that we send by SMS to your phone number ending in { $digits }.
factor-sms-label = Code from the SMS (six digits)
factor-sms-again = Send a new SMS
factor-sms-missing = Type the six digits from the SMS.
factor-sms-wrong = This code is not right. Type the one from our newest SMS. Tries left: { $left }.
factor-sms-too-many = Five SMS were sent within an hour. Use the newest, or have another one sent after { $time }.
factor-sms-unsent = The SMS could not be sent just now. Nothing is lost: try again in a few minutes.
factor-sms-text = { $code } is your code for the certified mail from { $sender }. Give it to nobody.
factor-login = You also need to sign in with { $service }.
factor-login-button = Sign in with { $service }
factor-login-done = You are signed in as { $name }. This has not accepted the mail yet.
factor-login-unavailable = { $service } can't be reached just now. Nothing is lost: try again in a few minutes.
factor-login-invalid =
    The sign-in was cancelled, has expired or could not be verified. Nothing was signed. Please sign in again.
factor-login-other-person =
    The account that signed in is not the one that { $sender } named. Nothing was signed. Use the recipient's own
    account, or ask { $sender } to check the details.

## Confirmation by a second provider

confirm-notice = A second provider, { $provider }, will e-mail you to confirm your answer.
confirm-title = Confirm your answer
confirm-waiting =
    Your answer is not confirmed yet. { $provider } has sent an e-mail to { $recipient }. Open the link in it and
    confirm your answer there. Then return to this page and finish below.
confirm-again = Send the e-mail again
confirm-unavailable =
    { $provider } cannot confirm your answer at the moment, so it has not been recorded. Please try again later. If the
    deadline is near, contact { $sender }.
confirm-differs-declined =
    According to { $provider }, you declined this mail, so it cannot be accepted here. If you want to read it, ask
    { $sender } to send it again.
confirm-differs-accepted =
    According to { $provider }, you accepted this mail, so it cannot be declined here. You can accept it, or let it
    expire.
confirm-mail-subject = Confirm your answer to the certified mail from { $sender }
confirm-why =
    The provider of { $sender } has asked us, { $provider }, to confirm whether you accept or decline this certified
    mail. We do not have its content.
confirm-mail-where = Enter the code on this page:
confirm-mail-warning =
    The code is valid for 15 minutes. Do not share the link or the code, even with the sender's provider. If you have
    not just answered this certified mail, ignore this message.
confirm-final = Your answer becomes part of the sender's evidence, and cannot be changed.
confirm-code-label = Code in the e-mail from { $provider }
confirm-code-old = This code has expired. Request a new e-mail on the page where you answered the certified mail.
confirm-accept = Accept the mail
confirm-done-title = One step remains
confirm-done-accepted = We have confirmed that you accept this mail.
confirm-done-declined = We have confirmed that you decline this mail.
confirm-done-next =
    Return to the page where you first answered, and finish there before the deadline. If you have closed it, use the
    link in the invitation from { $sender }.

## The opened mail

read-no-subject = (no subject)
read-text = Text of the mail
read-remote-pictures =
    Pictures from the internet are not loaded, since they would tell the sender when and where you read.
read-alone = Show the text on a page of its own
read-links = Links in the text lead to:
read-cut = The text is very long, and only its beginning is shown. Download the whole mail to read all of it.
read-empty = The mail has no text.
read-unreadable = This mail can't be shown here. Download it, and open it with your mail program.
read-files = Attachments
read-file = Attachment { $number }
read-forwarded = Forwarded mail
read-incomplete = This page does not show everything in the mail.
read-encrypted = Some content is encrypted (S/MIME or PGP). Open it with the mail program that has your key.
read-wrapper = Some content is packed in a form that could not be opened here.
read-styles = Some formatting is not shown, which can change the meaning of the text.
read-pictures = Some pictures can't be shown in the text. Those that are attached are listed below.
read-embedded = Forms, videos and other embedded content don't work here.
read-text-pictures = Pictures in the text:
read-sources = Other versions of the content:
read-source = Version { $number }
read-event = Appointment
read-event-cancelled = Cancelled appointment
read-event-start = Start
read-event-end = End
read-event-place = Place
read-event-organizer = Organizer
read-event-recurring = This appointment repeats. The calendar file has all dates.
read-keep = Keep the mail
read-whole = Download the whole mail
read-whole-help = As a file (.eml) that mail programs open.
read-deliver = Deliver it to my mailbox
read-deliver-help = We send it to { $recipient } as an ordinary mail, with all attachments.
read-delivered-title = The mail is on its way
read-delivered = It will be in the mailbox of { $recipient } in a moment.
read-undelivered-title = The mail could not be sent
read-undelivered = It is still here. Try again in a few minutes, or download it.
read-leave = Close the mail
read-leave-help = Does somebody else use this computer as well? Then close the mail before you go.
read-left-title = The mail is closed
read-left = To read it again, open the link from your mail.
read-to-mail = Back to the mail

## Error pages

fault-no-mail-title = There is no mail behind this link
fault-no-mail =
    Perhaps a part of the link is missing: open it once more from the mail that you got. Mails are kept here for a
    limited time only. If yours is old, ask its sender to send it again.
fault-later-title = That did not work yet. Please try again
fault-later =
    The servers that record your answer can't be reached just now. Nothing is lost. You can safely press the button
    again: your answer counts once.
fault-try-again = Try again
fault-undecided-title = It is not decided yet
fault-undecided =
    Your answer came very late, and the servers are still finding out whether it counts. Try again in a few minutes.
fault-identify-title = Please show again that it is you
fault-identify =
    After a code the mail is shown for an hour. Have a new code sent. Did you type one just now? Then your browser
    keeps no cookies: allow them for this page.
fault-elsewhere-title = Nothing was done
fault-elsewhere = The request came from another website. Open the link from your mail, and go on from there.
fault-certificate-rejected-title = This mail can't be answered
fault-certificate-rejected =
    A certificate that it depends on was revoked or is no longer valid, so your answer was not recorded. That is not
    your fault, and trying again will not help. Ask { $sender } to send the mail again.
fault-foreign-key-title = This mail can't be opened here
fault-foreign-key =
    It is sealed for a key of yours that this service does not have. Open the attachment of the invitation with the
    program fairpost, or ask { $sender } to send the mail again.
fault-ours-title = Something went wrong here
fault-ours =
    It is not your fault, and your mail is not lost. Try again in a few minutes. If it stays like this, tell whoever
    runs this service.
fault-fraud-title = This mail does not hold what was signed
fault-fraud =
    { $sender } has signed one mail and locked up another, so it can't be shown. That is not your fault, and it can be
    proved. Ask { $sender } for an explanation.
fault-fraud-proof-title = Keep the proof
fault-fraud-proof =
    Save both files. With them anybody can check what { $sender } did, also without this page, by the program fairpost:
fault-back = Back to the mail
fault-login-title = This sign-in is no longer valid
fault-login =
    It has expired or was used before. Nothing was signed. Open the link from your mail, and go on from there.

## Notifications to the sender

outcome-sent = Sent
outcome-certificate = Certificate
outcome-posted = Proof of posting
outcome-accepted = Accepted
outcome-refused = Declined
outcome-expired = Not accepted in time
outcome-withdrawn = Withdrawn
outcome-undeliverable = Undeliverable
outcome-delayed = Delayed
outcome-reply = Automatic reply
outcome-problem = Delivery problem
notify-sent = Your certified mail to { $recipient } is sealed and on its way.
notify-sent-until = It can be accepted until { $until }. You will be told when that happens, or that it did not.
notify-accepted = { $recipient } accepted your certified mail: { $decided }.
notify-refused = { $recipient } declined your certified mail: { $decided }. It can no longer be accepted.
notify-expired =
    No acceptance of your certified mail to { $recipient } was recorded in time. The deadline was { $until }. You can
    send it again.
notify-withdrawn = Your certified mail to { $recipient } was withdrawn: { $decided }. It can no longer be accepted.
notify-undeliverable =
    Your certified mail to { $recipient } could not be delivered, and was withdrawn. It can no longer be accepted.
notify-reason = The mail server said: { $reason }
notify-check-address = Check the address, and send the mail again.
notify-certificate-accepted =
    The attached certificate.pdf is your evidence of this. Keep it. Your mail is inside: whoever has the file can read
    the mail.
notify-certificate-expired =
    The attached certificate.pdf proves that no acceptance was recorded. It does not prove why, or that the mail was
    sent or arrived.
notify-certificate = The attached certificate.pdf is your evidence of this.
notify-certificate-without-mail =
    The attached certificate.pdf is your evidence of this. Your mail is not inside, since the file would be too large
    for a mail. You get the whole certificate from { $domain }: ask for that of exchange { $exchange }.
notify-footer = This mail was written by a machine. Nobody reads answers to it.
notify-subject = { $outcome }: { $subject }
notify-posting =
    The attached posting.pdf proves by when your signed mail to { $recipient } existed, even if nobody answers it. That
    we sent it is our own statement. Keep the file.
notify-content-in-posting =
    To prove what you wrote, present it together with posting.pdf or message.opening from our first notification.
notify-certificate-later = The certificate is delayed, and follows in a separate e-mail.
notify-posting-later = The proof of posting is delayed, and follows in a mail of its own.
notify-opening-inside =
    Your mail is inside that file, so it also proves what you wrote. Whoever has the file can read the mail.
notify-opening-file =
    The attached message.opening contains your mail. Together with a certificate it proves what you wrote. Keep it.
notify-opening-only-copy = We keep no copy of that file, and can't send it again.
notify-opening-refused =
    The file that proves what you wrote is missing here: the mail server refused it. If the recipient accepts, the
    certificate proves the content all the same.
notify-passphrase =
    { $recipient } needs this passphrase to accept. Pass it on by phone, by letter or in person, not by mail:
notify-name-dropped =
    Your display name looks like another mail address, so the recipient sees only your address. You can change the name
    in your mail program.
notify-verify-button = Verify a certificate
notify-verify = Anybody can verify the attachment on this page:
report-delayed =
    The invitation to your certified mail to { $recipient } is delayed: it has not arrived yet, and a mail server is
    still trying. If it is urgent, reach the recipient in another way.
report-failed-late =
    The invitation to your certified mail to { $recipient } could not be delivered: a mail server has reported that it
    did not arrive. The mail had ended before, and its certificate does not show this.
report-branch-failed =
    Your certified mail to { $recipient } was forwarded to { $address }, and its invitation could not be delivered
    there. If { $recipient } leads to other addresses as well, it may have arrived at those.
report-auto-reply =
    A reply came to the invitation to your certified mail to { $recipient }, such as an out-of-office message. It is
    attached, and nobody has checked who wrote it.
report-unknown =
    A mail server has sent a report about the invitation to your certified mail to { $recipient }, which we could not
    interpret. The invitation may not have arrived. The report is attached, and nobody has checked who wrote it.
report-certificate-rejected =
    { $recipient } tried to answer your certified mail, and could not: a certificate that the mail depends on was
    revoked or is no longer valid. This mail will expire. Please send it again.
report-still-open = Your mail stays open, and can be accepted until { $until }.
report-never-arrived = The invitation did not arrive.
report-may-not-have-arrived = The invitation may never have arrived.
report-could-not-answer = The recipient tried to answer, and could not: a certificate was revoked or no longer valid.
report-confirmer-failed =
    { $recipient } tried to answer your certified mail, but we could not obtain the second provider's confirmation. If
    this continues, send the mail again without a confirmation.
