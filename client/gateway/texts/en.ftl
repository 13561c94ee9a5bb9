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
invitation-page = You can view it on this page:
invitation-looking = Opening the page does not confirm receipt. It shows the sender and explains what accepting means.
invitation-decline = You can also decline the mail there, or let the deadline pass.
invitation-program =
    You can open it through your provider's certified mail service. If you use the fairpost program, save the attachment
    and run:
invitation-late = This does not confirm receipt. After the deadline, the mail can no longer be accepted.
invitation-what = { $sender } has sent you a certified mail. You can read it once you have confirmed receipt.
invitation-among = Letter { $number } of { $total }. Each is accepted separately.
invitation-button = View the certified mail
invitation-safety = We will never ask for your e-mail password or for payment.
invitation-attachment =
    The attachment message.fairpost is an encrypted copy of the mail. You do not need to open it. Please keep it, so
    that you can verify later that the mail was not altered.
reminder-subject = Reminder: certified mail from { $sender }
reminder-title = A certified mail is awaiting your response
reminder-what = You have not yet accepted or declined the certified mail from { $sender }.
reminder-earlier = To respond, please open our earlier e-mail "{ $subject }".
answer-accepted-subject = You have accepted the certified mail from { $sender }
answer-accepted =
    Your acceptance of the certified mail from { $sender } has been recorded, and the sender receives proof of it. It
    counts from the time below, even if the page showed an error. If you have not read the mail yet, please do so now.
answer-unrecorded =
    We have no record of your visit to our pages. If you did not accept this mail, please tell the sender and our
    support.
answer-readable-until = Can be read until
answer-reply = A reply goes to { $address } as an ordinary e-mail, without proof of delivery.
answer-unfinished-subject = Please complete your answer to the certified mail from { $sender }
answer-unfinished =
    You began to answer the certified mail from { $sender }, but we have no record that your answer was completed.
    Please open the page again and finish there before the deadline, even if a second provider has already confirmed
    your answer.
code-mail-subject = Your code for the mail from { $sender }
code-mail-code = Your code:
code-mail-where = Enter the code on this page:
code-mail-validity = The code is valid for 15 minutes and applies only to the certified mail from { $sender }.
code-mail-warning =
    If you did not request a code, you can ignore this message. Do not share the code: it can be used to accept the mail
    in your name.

## The recipient's pages

look-title = You have a certified mail
look-meaning = What accepting means
look-you-read = You can read the mail immediately, save it, or have it delivered to your mailbox.
look-sender-proves = { $sender } receives proof of your acceptance, with the date and time. Acceptance is final.
look-nothing-yet = Opening this page does not confirm receipt. You may also decline the mail.
look-otherwise = If you do not respond by the deadline, the mail can no longer be opened, and { $sender } is notified.
look-accepted = You have accepted this mail
look-read-again = To read it again, please verify your e-mail address with a code.
look-late = The deadline for this mail has passed
look-late-help =
    The deadline was { $until }. If you accepted the mail in time but saw no confirmation, request a code to check its
    status.
look-sealed = Download the encrypted mail
look-sealed-help = You do not need this file to read the mail. It lets you verify later that the mail was not altered.
code-first = Verify your e-mail address
code-why = We will send a six-digit code to { $recipient }. Requesting it does not accept the mail.
code-send = Send me the code
code-second = Enter the code
code-label = Code from the e-mail (six digits)
code-hint = We have sent the code to { $recipient }. It is valid until { $time }.
code-accept = Accept and read the mail
code-read = Read the mail
code-ask = Check the status
code-decline = Decline the mail
code-missed = The e-mail may take a few minutes to arrive. Please also check your spam folder.
code-again = Resend the code
code-missing = Please enter the six digits from our e-mail.
code-wrong = Incorrect code. Attempts remaining: { $left }.
code-old = This code has expired. Please request a new one.
code-closed =
    After ten incorrect attempts, code entry is locked until { $time }. Please request a new code then. If these
    attempts were not yours, someone else has the link to this page. The mail cannot be read or accepted without a code
    from your mailbox.
code-too-many =
    The limit of five codes per hour has been reached. Please use the latest one, or request another after { $time }.
code-bounced =
    The e-mail with the code could not be delivered to { $recipient }. Please check that your mailbox is not full and
    does not block our messages, then request the code again.
code-unsent = The code could not be sent. Please try again in a few minutes.
decline-title = Decline this mail permanently?
decline-meaning =
    You will not be able to read it, and { $sender } will receive proof that you declined it. This cannot be undone.
decline-sure = Yes, decline permanently
decline-back = No, go back
decline-late-title = This mail can no longer be declined
decline-late =
    You had already accepted it, perhaps in another window. An acceptance is final, so declining has no effect.
end-expired-title = This mail has expired
end-expired =
    It was not accepted by the deadline, { $until }. If you still need it, please ask { $sender } to send it again.
end-undecidable-title = This mail can no longer be accepted
end-undecidable =
    The servers that certify deliveries can no longer process it. This is not your doing. For you to read it,
    { $sender } has to send it again.
end-withdrawn-title = This mail was withdrawn
end-withdrawn =
    The mail from { $sender } was withdrawn before it was accepted. It can no longer be opened. No action is required.
end-undeliverable-title = This mail could not be delivered
end-undeliverable =
    A mail server reported that the invitation did not reach you, so the mail was withdrawn automatically. It can no
    longer be opened. If you still need it, please ask { $sender } to send it again.
end-refused-title = You have declined this mail
end-refused =
    It can no longer be opened, and { $sender } has proof that you declined it. If you still need it, please ask
    { $sender } to send it again.
copy-link = Download your certificate (PDF)
copy-help = It records the outcome of this mail with the date and time, and can be verified independently.
copy-later-title = The certificate is not ready yet
copy-later = Please try again in a few minutes.
lost-title = Request your link again
lost-help = If you can no longer find the invitation to a certified mail, enter the address that it was sent to.
lost-label = Your e-mail address
lost-send = Send me the link
lost-invalid = Please enter a valid e-mail address.
lost-sent-title = Please check your mailbox
lost-sent =
    If we hold certified mail for this address, you will receive the links within a few minutes. We send them at most
    once an hour. Please also check your spam folder.
lost-mail-subject = Links to your certified mail
lost-mail-entry = From { $sender }, sent on { $sent }:
lost-mail-note = These links were requested for your address, and have been sent only to you.

## The second factor

factor-title = Confirm your identity
factor-continue = Continue
factor-closed = After ten incorrect attempts, entry is locked until { $time }.
factor-passphrase = You also need a passphrase, which { $sender } will give you separately.
factor-passphrase-label = Passphrase
factor-passphrase-wrong = Incorrect passphrase. Attempts remaining: { $left }.
factor-sms = You also need a code that we send by SMS to your phone number ending in { $digits }.
factor-sms-label = Code from the SMS (six digits)
factor-sms-again = Resend the SMS
factor-sms-missing = Please enter the six digits from the SMS.
factor-sms-wrong = Incorrect code. Attempts remaining: { $left }.
factor-sms-too-many =
    The limit of five SMS per hour has been reached. Please use the latest one, or request another after { $time }.
factor-sms-unsent = The SMS could not be sent. Please try again in a few minutes.
factor-sms-text = { $code } is your code for the certified mail from { $sender }. Do not share it.
factor-login = You also need to sign in with { $service }.
factor-login-button = Sign in with { $service }
factor-login-done = You are signed in as { $name }. Signing in does not accept the mail.
factor-login-unavailable = { $service } is currently unavailable. Please try again in a few minutes.
factor-login-fault =
    Signing in with { $service } is not possible because of a fault in our service. Your account is not the cause.
    Please try again later. If the deadline is near, contact { $sender }.
factor-login-invalid = The sign-in was cancelled, has expired or could not be verified. Please sign in again.
factor-login-other-person =
    This account does not match the details given by { $sender }. Please use the recipient's own account, or ask
    { $sender } to check the details.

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
read-remote-pictures = External images are blocked to protect your privacy.
read-links = Links in the text lead to:
read-cut = The text is very long, and only its beginning is shown. Download the whole mail to read all of it.
read-empty = The mail has no text.
read-unreadable = This mail cannot be displayed here. Please download it and open it in your e-mail program.
read-files = Attachments
read-file = Attachment { $number }
read-forwarded = Forwarded mail
read-incomplete = This page does not show everything in the mail.
read-encrypted = Some content is encrypted (S/MIME or PGP). Open it with the mail program that has your key.
read-wrapper = Some content is in a format that could not be opened here.
read-styles = Some formatting is not shown, which can change the meaning of the text.
read-pictures = Some images cannot be displayed in the text. Those that are attached are listed below.
read-embedded = Forms, videos and other embedded content are not supported here.
read-text-pictures = Images in the text:
read-sources = Other versions of the content:
read-version-file = Other version
read-picture-file = Image { $number }
read-event = Appointment
read-event-cancelled = Cancelled appointment
read-event-start = Start
read-event-end = End
read-event-place = Place
read-event-organizer = Organizer
read-event-recurring = This appointment repeats. The calendar file has all dates.
read-time-later = Your certificate states the time.
read-reply = Reply by ordinary e-mail
read-keep = Save the mail
read-whole = Download the whole mail
read-whole-help = An .eml file, which you can open in your e-mail program.
read-deliver = Deliver it to my mailbox
read-deliver-help = We will send it to { $recipient } as an ordinary e-mail, with all attachments.
read-delivered-title = The mail is on its way
read-delivered = It has been sent to { $recipient } and should arrive shortly.
read-undelivered-title = The mail could not be sent
read-undelivered = It remains available here. Please download it, or try again in a few minutes.
read-leave = Close the mail
read-leave-help = On a shared computer, please close the mail when you have finished.
read-left-title = The mail is closed
read-left = To read it again, use the link in your invitation.
read-to-mail = Back to the mail
read-preparing-title = Your mail is being prepared
read-preparing = A large mail can take a few minutes to decrypt. This page will refresh automatically.

## Error pages

fault-no-mail-title = This link is invalid or has expired
fault-no-mail =
    Please check that you used the complete link from your invitation. Mails are available for a limited time. If yours
    is no longer available, ask the sender to send it again.
fault-later-title = The service is temporarily unavailable
fault-later = We could not confirm that your response was recorded. Please try again. It will only be counted once.
fault-try-again = Try again
fault-undecided-title = Your response is being processed
fault-undecided = We are still determining whether it arrived before the deadline. Please try again in a few minutes.
fault-identify-title = Please verify your e-mail address again
fault-identify =
    A session lasts one hour. Please request a new code. If you have just entered one, allow cookies for this site.
fault-elsewhere-title = The request was not processed
fault-elsewhere = The request came from another website. Please use the link in your invitation.
fault-certificate-rejected-title = This mail cannot be accepted or declined
fault-certificate-rejected =
    A required digital certificate was revoked or is no longer valid, so your response cannot be recorded. Please ask
    { $sender } to send the mail again.
fault-foreign-key-title = This mail cannot be opened here
fault-foreign-key =
    It is encrypted for a personal key that this service does not hold. Please open the invitation's attachment with the
    fairpost program, or ask { $sender } to send the mail again.
fault-storage-title = We cannot open this mail at the moment
fault-storage =
    The cause is a fault in our service. Your link is correct. Please try again later, or ask { $sender } to send the
    mail again.
fault-ours-title = A technical error has occurred
fault-ours = Please try again in a few minutes. If the problem persists, contact us at the help address below.
fault-fraud-title = The content of this mail does not match its signature
fault-fraud =
    The encrypted content differs from what { $sender } signed, so it cannot be displayed. Please ask { $sender } for an
    explanation.
fault-fraud-proof-title = Save the evidence
fault-fraud-proof =
    Please save both files. They prove what { $sender } sent, and can be verified independently with the fairpost
    program:
fault-back = Back to the mail
fault-login-title = This sign-in is no longer valid
fault-login = It has expired or has already been used. Please start again from the link in your invitation.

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
outcome-lost = Records lost
outcome-undecidable = Must be sent again
outcome-problem = Delivery problem
notify-sent = Your certified mail to { $recipient } is sealed and on its way.
notify-sent-until = It can be accepted until { $until }. We will notify you of the outcome.
notify-accepted = { $recipient } accepted your certified mail: { $decided }.
notify-unrecorded =
    We have no record of this answer, which was signed with a key that our service certified. So we cannot confirm how
    the recipient was identified.
notify-refused = { $recipient } declined your certified mail: { $decided }. It can no longer be accepted.
notify-expired =
    No acceptance of your certified mail to { $recipient } was recorded in time. The deadline was { $until }. You can
    send it again.
notify-withdrawn = Your certified mail to { $recipient } was withdrawn: { $decided }. It can no longer be accepted.
notify-undeliverable =
    Your certified mail to { $recipient } could not be delivered, and was withdrawn. It can no longer be accepted.
notify-reason = The mail server replied: { $reason }
notify-check-address = Check the address, and send the mail again.
notify-certificate-accepted =
    The attached certificate.pdf is your evidence of this. Please keep it safe: it contains your mail, which anyone with
    the file can read.
notify-certificate-expired =
    The attached certificate.pdf proves that no acceptance was recorded. It does not prove why, or that the mail was
    sent or arrived.
notify-certificate = The attached certificate.pdf is your evidence of this.
notify-certificate-discloses =
    It contains your letter, so it also proves what you wrote. Please keep it safe: anyone with the file can read the
    letter, including the recipient.
notify-certificate-without-mail =
    The attached certificate.pdf is your evidence of this. It does not contain your mail, which is too large to attach.
    You can obtain the complete evidence from { $domain }, quoting exchange { $exchange }.
notify-certificate-large =
    The attached certificate.pdf is your evidence of this. It lists your attachments, but the mail is too large to be
    included. To prove its content, keep both certificate.pdf and the encrypted mail, message.fairpost.
notify-sealed-kept =
    Please download the encrypted mail or request it from us. We delete it { $days } days after { $until }.
notify-footer = This is an automated message. Please do not reply.
notify-subject = { $outcome }: { $subject }
notify-posting =
    The attached PDF proves that your signed mail to { $recipient } existed at the stated time, even if it is
    never answered. Its dispatch is our own statement. Please keep the file.
notify-content-in-posting =
    To prove what you wrote, present it together with the PDF or the .opening file from our first notification.
notify-certificate-later = The certificate is delayed, and follows in a separate e-mail.
notify-posting-later = The proof of posting is delayed and will follow in a separate e-mail.
notify-opening-inside =
    That file contains your mail, so it also proves what you wrote. Anyone with the file can read the mail.
notify-opening-file =
    The attached .opening file contains your mail. Together with a certificate it proves what you wrote. Keep it.
notify-opening-only-copy = We keep no copy of that file and cannot send it again.
notify-opening-refused =
    The file that proves what you wrote is not attached, because the mail server refused it. If the recipient accepts,
    the certificate will still prove the content.
notify-passphrase =
    { $recipient } needs this passphrase to accept. Please share it by phone, by letter or in person, not by e-mail:
notify-name-dropped =
    Your display name looks like another mail address, so the recipient sees only your address. You can change the name
    in your mail program.
notify-verify-button = Verify a certificate
notify-verify = The attachment can be verified on this page:
delays-subject = invitations not yet sent ({ $count })
delays-what =
    After more than an hour, the invitations to the following certified mails have not left our service. We keep trying.
    If the matter is urgent, please contact the recipients by other means.
delays-more = Further delayed mails: { $count }.
report-delayed =
    The invitation to your certified mail to { $recipient } is delayed. Delivery attempts are continuing. If the matter
    is urgent, please contact the recipient by other means.
report-failed-late =
    The invitation to your certified mail to { $recipient } could not be delivered: a mail server has reported that it
    did not arrive. The mail had ended before, and its certificate does not show this.
report-branch-failed =
    Your certified mail to { $recipient } was forwarded to { $address }, and its invitation could not be delivered
    there. If { $recipient } leads to other addresses as well, it may have arrived at those.
report-auto-reply =
    We received a reply to the invitation to your certified mail to { $recipient }, such as an out-of-office message. It
    is attached. Its origin has not been verified.
report-unknown =
    A mail server has sent a report about the invitation to your certified mail to { $recipient }, which we could not
    interpret. The invitation may not have arrived. The report is attached. Its origin has not been verified.
report-certificate-rejected =
    { $recipient } tried to answer your certified mail, but could not: a certificate that the mail depends on was
    revoked or is no longer valid. This mail will expire. Please send it again.
report-still-open = Your mail stays open, and can be accepted until { $until }.
report-never-arrived = The invitation did not arrive.
report-may-not-have-arrived = The invitation may never have arrived.
report-could-not-answer = The recipient tried to answer, but could not: a certificate was revoked or no longer valid.
report-confirmer-failed =
    { $recipient } tried to answer your certified mail, but we could not obtain the second provider's confirmation. If
    this continues, send the mail again without a confirmation.

## Delivery reports, obstacles and the timeline

invitation-link-only =
    This invitation has no attachment. You can download the encrypted mail from the page before you decide.
factor-sms-refused =
    The SMS service refused the message to this number. Please ask { $sender } to check your mobile number.
factor-sms-unconfirmed =
    We could not confirm that the SMS was sent. If it arrives, enter the code. Otherwise, please request a new SMS.
confirm-too-many =
    { $provider } cannot send another email at the moment. Please use the most recent one, or try again in an hour.
outcome-not-sent = Not sent
notify-advice-size =
    The mail is too large for a mail server on its way. Please divide the attachments among several mails.
notify-advice-filter =
    A mail filter refused the invitation. Ask the recipient to allow mail from you and from { $domain }, then send the
    mail again.
notify-advice-full = The recipient's mailbox is full. Please contact the recipient, or send the mail again later.
notify-advice-provider =
    The cause lies with our service, not with the address. Please contact us before you send the mail again.
notify-opening-kept = We keep a copy for you until { $date }.
notify-letter-kept =
    Until { $date }, you can read the letter in the portal, send it again, and download the proof of its content.
notify-opening-fetch =
    The .opening file, which proves what you wrote, could not be attached. Please download it or request it from
    us, and keep it.
notify-portal-button = Open in the portal
notify-portal =
    The portal shows the status and all evidence. While the mail is open, you can send a reminder or withdraw it there:
notify-portal-ended = The portal shows the status and all evidence:
notify-linked-file =
    Important: your mail links to a file in a cloud service. Only the link is certified, not the file. To prove its
    content, send the file as an attachment.
notify-empty-attachment = Important: these attachments of your mail are empty (0 bytes): { $files }
notify-invalid-pdf =
    Important: these attachments are labelled as PDF, but have other content. The recipient may be unable to open
    them: { $files }
notify-encrypted-content =
    Important: your mail was already encrypted or rights-protected. Only the encrypted data is certified, not what it
    says. To prove the content, send the mail without that protection.
notify-not-sent = Your certified mail to { $recipient } was not sent.
notify-needs-number =
    It needs the recipient's mobile number. Send it again to this recipient alone, and add the number with its country
    code to the subject, like this: [SMS +44 7700 900123]
notify-colleague =
    Your mail service does not sign mail within your organisation, so we cannot verify that this one is yours. Certified
    mail to a colleague cannot be sent this way.
notify-other-domain =
    Its sender address is not set up for certified mail. Please send it from your usual address, or forward this
    message to your administrator.
notify-needs-setting =
    It needs a setting that your mail program does not offer. Please forward this message to your administrator.
notify-send-in-portal = You can also send the mail in the portal, which offers all options:
notify-details = Details: { $reason }
reason-no-connection = No connection to the provider's mail server
reason-waiting = The invitation is waiting for the provider's mail server
reason-no-record = The mail server's answer to the invitation is not on record
reason-certificate = A certificate was revoked or no longer valid
reason-no-cluster = The servers that certify deliveries could not be reached
reason-foreign-key = The mail is encrypted for a key that the provider does not hold
reason-internal-error = A technical error occurred at the provider
report-held =
    A filter reports that it is holding the invitation to your certified mail to { $recipient }. The recipient may not
    have seen it.
report-filtered =
    A mail server refused the invitation to { $recipient }. We are sending it again as a link, without the attachment.
    You do not need to do anything.
report-provider-refused =
    The invitation to { $recipient } has not arrived, because a mail server refuses mail from our service. We will keep
    trying. If it is urgent, please contact the recipient in another way.
report-reminder-failed = A reminder or later invitation to { $recipient } could not be delivered.
report-notification-failed =
    An earlier notification could not be delivered to you. Please download its attachments or request them from us,
    quoting { $exchange }.
report-code-failed =
    A code was requested to answer your certified mail, but it could not be delivered to { $recipient }. The mail cannot
    be accepted without a code.
report-sms-failed =
    { $recipient } tried to answer your certified mail, but there was a problem sending the code by SMS. Please check
    the mobile number. If it is incorrect, send the mail again.
report-login-failed = { $recipient } tried to answer your certified mail, but the required sign-in failed.
report-answer-failed =
    { $recipient } tried to answer your certified mail, but a technical fault prevented us from confirming the answer.
report-outage-corrected = We have corrected our earlier statement on an outage in this period: { $period }.
report-records-lost =
    Our records of this period are lost, so we cannot say whether our service was available throughout: { $period }.
report-undecidable =
    Your certified mail to { $recipient } can no longer be accepted, because the servers that certify deliveries can no
    longer process it. This is not the recipient’s doing. Please send it again: we do not do that for you. We cannot
    prove whether it had already been accepted. If a proof is recovered, we will send it to you.
report-undecidable-save =
    Please save your message and its attachments. We keep no content of this mail after { $date }, and a certificate
    that we issue later will not contain it.
report-was-undecidable = For technical reasons, we had stopped taking an answer to this mail.
report-invitation-unconfirmed =
    After a technical failure, we cannot say whether we sent the invitation for your certified mail to { $recipient }.
    The recipient may not know of it.
report-invitation-unconfirmed-advice =
    We do not send the invitation again by ourselves. If the mail is still needed, please send a reminder, which has the
    link, or ask us to send the invitation. Otherwise withdraw the mail.
report-lost =
    After a technical failure, we have lost our records of your certified mail to { $recipient }. Its link no longer
    works, and we will send you no further notification about it. This is not the recipient’s doing.
report-lost-certificate =
    It had already ended. Please keep the attached certificate, which states the outcome.
report-lost-resend =
    We cannot tell you whether it was accepted. Unless you already have its delivery certificate, please send it again:
    we do not do that for you.
report-link-disabled =
    We have disabled the link with which { $recipient } answers your certified mail, so it can no longer be accepted on
    our pages. We send no further reminders. Please contact the recipient in another way.
report-provider-withdrew = We, as your provider, requested this withdrawal. Please contact us if you did not expect it.
report-outage =
    Our service had an outage while your mail was open, which may have kept { $recipient } from answering: { $period }.
report-invitation-late = We sent the invitation to { $recipient } late, which shortened the time to answer.
report-page-failed = The page on which { $recipient } answers your mail was opened, but showed a technical error.
report-mail-unavailable =
    Because of a fault in our service, we could not read our copy of your certified mail. Without it, { $recipient }
    cannot accept the mail on our pages. To be safe, please send it again.
report-chose-to-accept = { $recipient } chose to accept your mail, but that answer was not completed.
report-chose-to-decline = { $recipient } chose to decline your mail, but that answer was not completed.
report-confirmation-awaited = The answer needed a confirmation by { $provider }, and then a last step on our page.
report-display-failed =
    { $recipient } has accepted your certified mail, but a fault in our service kept us from showing it. The recipient
    may not have read it yet.
report-notice-failed = Our e-mail that confirms the acceptance to { $recipient } could not be delivered.
report-new-certificate = The attached certificate.pdf includes this report. Please keep it with the earlier certificate.
timeline-invited = Invitation sent
timeline-link-sent = Invitation sent as a link only
timeline-server-accepted = Accepted by the recipient's mail server
timeline-relayed = Accepted by the next mail server
timeline-delayed = Invitation delayed
timeline-held = Invitation held by a filter
timeline-filtered = Invitation with attachment refused
timeline-provider-refused = A mail server refused mail from our service
timeline-bounced = Invitation undeliverable
timeline-forwarding-failed = Undeliverable at a forwarding address
timeline-replied = Automatic reply received
timeline-unknown-report = Unclear delivery report received
timeline-reminded = Reminder sent
timeline-reminder-bounced = Reminder or later invitation undeliverable
timeline-notification-bounced = Notification to the sender undeliverable
timeline-code-sent = Code sent by email
timeline-code-failed = Code could not be delivered
timeline-sms-sent = Code handed to the SMS service
timeline-sms-failed = Problem sending the SMS
timeline-login-failed = Sign-in failed
timeline-confirmer-failed = Confirmation by the second provider failed
timeline-outage = Service outage
timeline-outage-corrected = Retracted statement: service outage
timeline-records-lost = Provider’s records lost
timeline-undecidable = Acceptance no longer possible, for technical reasons
timeline-link-disabled = Recipient's link disabled by the provider
timeline-provider-withdrew = Withdrawal requested by the provider
timeline-erased = Content erased by the provider
timeline-invitation-late = Invitation sent late, which shortened the time to answer
timeline-invitation-unsent = Invitation not sent before the deadline
timeline-invitation-unconfirmed = Not known whether the invitation was sent
timeline-page-failed = The recipient's page showed a technical error
timeline-mail-unavailable = The provider's copy of the mail was missing or damaged
timeline-chose-to-accept = Recipient chose to accept
timeline-chose-to-decline = Recipient chose to decline
timeline-confirmation-awaited = Answer awaited confirmation by a second provider
timeline-display-failed = The accepted mail could not be shown
timeline-displayed = The accepted mail was shown
timeline-notice-failed = Notice of the acceptance could not be delivered to the recipient
timeline-withdrawal-notice-failed = Notice of withdrawal could not be delivered to the recipient
timeline-answer-failed = Answer could not be recorded
timeline-authenticated = Recipient authenticated
