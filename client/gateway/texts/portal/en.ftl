## Copies of the outcome, and the notice of a withdrawal

inform-copy-subject = { $outcome }: certified mail to { $recipient }
inform-copy = { $sender } has asked us to inform you of the outcome of this certified mail. No action is required.
inform-copy-whole = The certificate is attached. Treat it as confidential: it can disclose the content of the mail.
inform-copy-without-content = The certificate is attached, without the content of the mail.
inform-withdrawn-subject = Withdrawn: certified mail from { $sender }
inform-withdrawn =
    { $sender } has withdrawn the certified mail of { $sent }. It can no longer be opened. No action is required.
inform-withdrawn-reason = Reason given by the sender
inform-readable-until = The mail is available here until { $time }. Please save it before then.

## The portal: signing in

portal-sign-in = Sign in
portal-sign-in-intro = Send certified mail, follow its delivery and download the evidence.
portal-sign-in-tab = Sign in (new tab)
portal-sign-out = Sign out
portal-address = Work e-mail address
portal-continue = Continue
portal-use-code = E-mail me a code
portal-no-account = This address cannot sign in here. Check it, or contact your administrator.
portal-no-code = Your organisation does not allow codes. Select Continue to sign in with your work account.
portal-code-title = Check your inbox
portal-code-sent = Enter the code that we sent to { $address }. It is valid for 15 minutes.
portal-code = Code (nine digits)
portal-code-wrong = This code is incorrect or has expired.
portal-code-paused = Too many attempts. Please try again after { $time }.
portal-code-subject = Your sign-in code for certified mail
portal-code-warning =
    The code is valid for 15 minutes. Enter it only at { $url } and do not share it. If you did not request it, ignore
    this message.
portal-login-invalid = The sign-in was cancelled or has expired. Please try again.
portal-login-refused = This account does not have access. Use your work account, or contact your administrator.
portal-login-unavailable = Signing in with your work account is not possible at the moment. Please try again later.
portal-login-other-account =
    Your account or your address has changed since the last sign-in. Contact our support to restore access.
portal-expired-title = Please sign in again
portal-expired =
    Your session has ended. Your entries are kept on this page: leave it open, sign in, and then continue here.
portal-attach-again = You will need to attach the files that you just selected again.
portal-signed-in-title = You are signed in
portal-signed-in = Close this tab and continue in the previous one.

## The portal: writing a mail

portal-new = New certified mail
portal-new-short = Compose
portal-name = Sender name
portal-name-hint = If left empty: { $name }
portal-to-hint = You can paste a list from Outlook. Each recipient gets a separate mail and does not see the others.
portal-subject = Subject
portal-text = Message
portal-text-hint = The recipient sees the subject, message and attachments only after accepting.
portal-options = Delivery options
portal-last-day = Last day to accept
portal-last-day-hint = If left empty: day { $days } after sending.
portal-reminders = Reminders
portal-reminders-hint = Days after sending, for example: 1, 2
portal-factor = Additional identity check
portal-factor-hint = Required in addition to access to the mailbox.
portal-factor-sms = Code by SMS
portal-none = None
portal-choose = Please select
portal-passphrase-hint = Leave empty to have one generated. Pass it on by phone or letter.
portal-phone = Recipient's mobile number
portal-confirmer = Confirmation by a second provider
portal-waive = Recipients with their own account
portal-waive-card = Deliver on our web page
portal-waive-factor = Deliver to their account
portal-waive-hint =
    Delivery to their account uses their own encryption key, but omits the additional check and the second provider's
    confirmation.
portal-language = Language of invitation and certificate
portal-reference = Reference
portal-reference-hint = For your records. The recipient does not see it.
portal-copy = Copy of the outcome to
portal-copy-hint = They need not accept, and see the content only if the recipient has accepted.
portal-files-hint = Choose files or drop them here. Up to { $size } in total.
portal-remove = Remove
portal-cancel = Cancel
portal-review = Review and send
portal-save = Save draft
portal-saved = Draft saved
portal-drafts = Drafts
portal-no-drafts = You have no drafts
portal-drafts-kept = Only you can see your drafts. They are deleted 30 days after the last change.
portal-discard = Delete
portal-discard-title = Delete this draft?
portal-discard-meaning = Its text and its files are deleted. This cannot be undone.
portal-your-letter = Your letter, which the recipient sees after accepting
portal-your-invitation = The recipient gets this invitation first
portal-replaces = This replaces the mail to { $recipient }
portal-replaces-hint =
    That mail is then marked as handled, and left out of the letters for the post. Leave the box empty if you are
    writing to somebody else.
portal-replace-question =
    The mail to { $recipient } that you copied can still be accepted and read. What should happen to it?
portal-replace-withdraw = Withdraw it: this mail replaces it
portal-replace-keep = Keep it open, although this mail replaces it
portal-replace-separate = Keep it open: this is a separate letter
portal-copied-accepted =
    { $recipient } has accepted the mail that you copied, and can read it. It can no longer be withdrawn.
portal-not-sent-yet = Nothing has been sent yet. Check the details below, and send again.
portal-send = Send certified mail
portal-edit = Edit
portal-sending = Your mail is being encrypted. Large files can take a few minutes. This page will show the result.

## The portal: problems with a mail

portal-no-recipient = Enter at least one recipient.
portal-bad-address = “{ $entry }” is not a valid e-mail address. With a name, write: Ben Meier <ben@example.net>
portal-rows-without-address = Complete or delete the rows that have no e-mail address: { $rows }.
portal-possible-heading = The first row may be a heading.
portal-quoted = “{ $text }”
portal-too-many-addresses = Enter at most { $limit } addresses.
portal-copy-is-recipient = A recipient cannot also get a copy of the outcome.
portal-bad-sender = You are not permitted to send from this address.
portal-no-subject = Enter a subject.
portal-no-content = Write a message or attach a file.
portal-too-long = Use at most { $limit } characters.
portal-bad-date = Enter a valid date.
portal-bad-last-day = Choose a last day within the next { $limit } days.
portal-bad-reminders = Enter up to five reminders as numbers of days, all before the deadline.
portal-bad-passphrase = The passphrase must have 6 to 200 characters, not counting spaces and hyphens.
portal-bad-sms-tag =
    { $tag } in the subject asks for a code by SMS, which cannot be sent this way. Please correct or remove it.
portal-bad-phone = Enter the recipient's mobile number with its country code, for example +41 79 123 45 67.
portal-sms-one-recipient = A mail with a code by SMS can have only one recipient.
portal-bad-confirmer = This provider cannot confirm a mail to { $recipient }. Select another one, or none.
portal-has-account =
    { $recipient } has a certified mail account, where additional checks do not apply. Select how to deliver the mail.
portal-too-large-for-account =
    The files are too large for the certified mail account of { $recipient }. Deliver on our web page, or send smaller
    files.
portal-files-too-large = The attachments of one mail may not exceed { $size }. Send them in several mails.
portal-files-too-many = A mail can have at most { $limit } files. Combine them in a ZIP file.
portal-file-empty = { $name } is empty. It was not attached, nor were any files after it.
portal-file-twice = A file named { $name } is already attached. The new one was not added, nor were any files after it.
portal-file-lost = An attachment is no longer available. Remove the files and attach them again.
portal-daily-limit =
    Your organisation has reached its daily limit for such mails. Try again tomorrow, or contact our support.
portal-quota =
    Your organisation does not have enough storage left for this mail. Send smaller files, or contact our support.
portal-upload-failed = The upload was not completed. Please select the file again.
portal-upload-omit = Continue without these files
portal-upload-folder = A folder cannot be added. Open the folder, and select its files.
portal-offline = The draft could not be saved. Leave this page open and try again.
portal-too-many-drafts = You already have { $limit } drafts. Delete one in another tab, then try again.
portal-already-sent = This draft has already been sent and cannot be changed.
portal-changed = The draft has changed since your review, so it was not sent. Please review it again.
portal-conflict = This draft has changed in another window, so your entries here have not been saved.
portal-conflict-show = Show the saved version (new tab)
portal-conflict-replace = Replace it with this version
portal-draft-deleted = This draft has been deleted with its files, so your entries here have not been saved.
portal-draft-restore = Keep my entries as a new draft
portal-outdated = Your page was out of date, so nothing was changed. Please check the current state.
portal-doubt-deadline = The recipient has less than a day to accept: until { $time }.
portal-doubt-name = The sender name looks like another e-mail address, so the invitation will not show it.
portal-doubt-words = Please check the addresses. The following does not count as a separate recipient: { $words }
portal-doubt-copied =
    This draft was copied from a mail to { $recipient }, with its attachments. Check that all recipients may read them.
portal-doubt-personal =
    This draft was copied from a mail to { $recipient }, and now goes to another address. Check what it still has of
    that mail:
portal-doubt-file = More than one attachment is named { $name }.
portal-doubt-bounced = The last mail to { $recipient } could not be delivered. Please check the address.
portal-doubt-unchecked = { $recipient } can accept without the additional check or confirmation.
portal-doubt-columns =
    Several columns of your list have addresses, and each address gets the mail. Number of recipients: { $count }.
portal-doubt-domain = Please check { $address }. Did you mean { $domain }?
portal-doubt-colleague =
    You are writing to your own organisation. It can read and withdraw this mail without accepting it. If that matters,
    send it from an address elsewhere.
portal-doubt-second = A letter with this subject is already on its way to { $recipient }, or was accepted.
portal-doubt-open-link = Show that mail
portal-interrupted = Sending was interrupted. Send the draft again unchanged: nobody will receive it twice.
portal-partly-sent = Already sent to { $recipients }. These recipients will not receive it again.
portal-malware =
    Our malware scanner has found { $reason } in this mail, so it was not sent. Remove the infected file, and have your
    computer checked. If you think that this is a mistake, contact our support.
portal-too-large-to-scan = A file is too large for our malware scanner. Send smaller files, in several mails.
portal-refused = The mail cannot be sent. Please give our support this message: { $reason }

## The portal: sent mail

portal-sent-mail = Sent mail
portal-export = Export CSV
portal-csv-separator = ,
portal-zip = Certificates (ZIP)
portal-zip-remark = Remark
portal-zip-open = No outcome yet
portal-zip-missing = Certificate missing
portal-zip-folder = confidential-discloses-letters
portal-zip-content = Proof of content: { $name }
portal-zip-content-missing = Proof of posting or of content missing
portal-zip-content-gone =
    The content can no longer be proved with our files. Use those that you saved or received by e-mail.
portal-zip-no-posting = This mail has no proof of posting
portal-zip-incomplete =
    Missing documents: { $count }. They are marked in index.csv. Please try again later, or contact our support.
portal-whole-firm = Whole organisation
portal-sender = Sender
portal-bad-colleague = Enter a full address in your organisation.
portal-attention = Needs attention
portal-show-all = Show all
portal-recipient = Recipient
portal-reference-or-number = Reference or no.
portal-since = From date
portal-until = To date
portal-status = Status
portal-all = All
portal-search = Search
portal-reset = Reset
portal-newest = Newest
portal-older = Older
portal-no-mails = No certified mail yet
portal-no-mails-hint = Everything you send appears here with its status and evidence.
portal-no-match = No mail matches your search
portal-no-match-hint = Enter whole words of the reference in their order, or all 16 characters of the mail number.
portal-no-match-recipient = Enter whole words of the name, the whole address, or a part of the address before the @.
portal-no-match-subject = Subjects and messages are not searched.
portal-status-sealed = Sending
portal-status-sent = Awaiting acceptance
portal-status-problem = Check delivery
portal-status-withdrawing = Being withdrawn
portal-ends = Deadline { $remaining }
portal-decided = Date of outcome
portal-recipient-name = Recipient's name
portal-day-sent = Day sent
portal-day-decided = Day of outcome

## The portal: one mail

portal-details = Details
portal-deadline = Deadline
portal-sent-by = Sent by
portal-timeline = Timeline
portal-submitted = Submitted and encrypted
portal-reminded-by = Reminder requested by { $user }
portal-resent-by = New invitation requested by { $user }
portal-withdrawn-by = Withdrawal requested by { $user }
portal-dismissed-by = Marked as handled by { $user }
portal-erased-user = a deleted user
portal-letter = Read the letter
portal-letter-download = Download (.eml)
portal-letter-simplified = This page shows plain text only. Download the letter to see it complete and as it was sent.
portal-back = Back
portal-again = Send again
portal-sent-again = Sent again to { $recipient }, mail number { $number } ({ $status })
portal-replacement-of = Replaces the mail to { $recipient }, mail number { $number } ({ $status })
portal-again-simplified = The original was copied as plain text. Please check that the message is complete.
portal-again-options = Not all options were copied, such as a reply address or reminders after the new deadline.
portal-again-check =
    The original required an identity check or confirmation that could not be copied. Please check the delivery options.
portal-attention-open =
    There is a report on this delivery: see the timeline. If it is urgent, contact the recipient another way.
portal-attention-ended = This mail was not accepted. You may need to send it again or deliver it another way.
portal-undelivered = The invitation could not be delivered to { $recipient }.
portal-letter-gone = We no longer keep this letter. If it is still needed, write a new mail or deliver it another way.
portal-attention-replaced = This mail was not accepted, but has already been sent again.
portal-replaced-open =
    This mail was replaced, but { $recipient } can still accept and read it. To prevent that, withdraw it.
portal-replaced-accepted =
    { $recipient } has accepted the mail that you replaced, and can read it. It can no longer be withdrawn.
portal-dismiss = Mark as handled
portal-evidence = Evidence
portal-evidence-later = The delivery certificate will be available here once the mail has an outcome.
portal-archived = The content of this mail has been deleted. Only its evidence is kept.
portal-archived-title = Archived mail
portal-evidence-certificate = Delivery certificate (PDF)
portal-evidence-certificate-hint = Proves the outcome and its time. Keep it with your records.
portal-evidence-letter-hint =
    Proves the outcome and what you wrote. Keep it with your records. Anyone with this file can read the letter.
portal-evidence-certificate-without-content = Certificate without the letter (PDF)
portal-evidence-certificate-without-content-hint = Proves only the outcome and its time. Use it for passing on.
portal-evidence-posting-certificate = Proof of posting (PDF)
portal-evidence-posting-certificate-hint =
    Proves by when your signed mail existed, and shows nothing of the letter. Use it for passing on.
portal-evidence-posting-certificate-with-letter = Proof of posting with the letter (PDF)
portal-evidence-posting-certificate-with-letter-hint =
    Also proves what you wrote. Keep it with your records. Anyone with this file can read the letter.
portal-evidence-translated = Download in { $language }
portal-evidence-untranslatable =
    We can no longer issue this certificate in another language. Please download the original from the mail's page.
portal-evidence-opening = Proof of content
portal-kept-unanswered = { $time } (this date changes if the mail ends before its deadline)
portal-content-until = Content kept until
portal-evidence-until = Evidence kept until
portal-opening-deleted =
    Our copy of the letter has been deleted. To prove what you wrote, use the files that you saved or received by
    e-mail.
portal-technical = Technical files
portal-evidence-sealed = Encrypted mail
portal-keep-sealed =
    This mail is too large to be included in the certificate. To prove its content, also save this file:
portal-evidence-proof = Record of the outcome
portal-evidence-posting = Record of posting
portal-remind = Send a reminder
portal-withdraw = Withdraw
portal-withdraw-title = Withdraw this mail?
portal-withdraw-meaning =
    Unless the recipient has already accepted it, the mail can then no longer be opened. This cannot be undone.
portal-withdraw-notify = Notify the recipient
portal-reason = Reason (optional)
portal-reason-hint = The notice is an ordinary, unencrypted e-mail.
portal-withdrawing = The withdrawal is being recorded.
portal-notice-failed =
    The mail is withdrawn, but the notice did not reach the recipient. If necessary, tell them another way.
portal-done-sent = Your certified mail is on its way.
portal-done-reminded = The reminder is on its way.
portal-reminder-limit = The last reminder was sent on { $time }. The limit is one per hour and ten per mail.
portal-too-late = This was no longer possible, because the mail is not pending any more.

## The portal: error pages

portal-error-title = We could not complete your request
portal-not-found = This page or file does not exist, has been deleted, or belongs to another account.
portal-not-ready = The document is not ready yet. Please try again in a few minutes.
portal-bad-form = The form was incomplete or invalid. Go back and try again.
portal-form-too-large = The text exceeds the limit of 2 MB. Attach it as a file instead.
portal-cross-site = The request came from another website and was ignored.
portal-unavailable = The service is temporarily unavailable. Please try again in a few minutes.
