## Mailings: the draft

mailing-list = Mailings
mailing-new = New mailing
mailing-draft = Mailing
mailing-none = No mailings yet
mailing-none-hint =
    Paste a table of recipients and add a file for each of them. Every row is sent as a certified mail of its own.
mailing-text-hint =
    Everybody gets the same subject and message, and sees them only after accepting. Nothing from the table is filled
    in.
mailing-recipients = Recipients and their files
mailing-table = Table of recipients
mailing-table-hint =
    Paste from your spreadsheet, one row for each letter: e-mail address, name, reference and file name, in any order.
    You check the columns in the next step.
mailing-table-upload = Or load the table from a file: .xlsx, .ods, CSV or TSV
mailing-table-load = Load
mailing-table-loaded =
    A CSV or TSV file includes the rows that were filtered out or hidden in your spreadsheet. Check that every row is to
    get a letter, or load the workbook itself.
mailing-table-guessed = If accented letters look wrong, load the workbook itself, or save the file as “CSV UTF-8”.
mailing-table-unreadable =
    This file cannot be read as a table. Open it, and save it as .xlsx or .ods without a password, or copy and paste its
    cells.
mailing-table-no-text =
    This file is not text, or it is UTF-16 without a byte order mark. Save it as “CSV UTF-8” and load it again.
mailing-table-too-large =
    This file has more than { $size } of text. Open it, and copy and paste only the cells that you need.
mailing-table-empty = This file is empty. Save the sheet with the recipients, and load that.
mailing-table-several = The table is loaded from one file. Drop the letters on “Personal files”.
mailing-hidden-rows = Rows that were left out because your workbook hides or filters them: { $value }.
mailing-hidden-columns = Hidden columns that were left out: { $value }.
mailing-workbook-too-large =
    This workbook is too large. The limits are { $size }, { $unpacked } unpacked, 100 sheets and two million cells. Open
    it, and copy and paste only the cells that you need.
mailing-workbook-sheets =
    Several sheets have e-mail addresses: { $sheets }. Hide all but one and save the workbook, or copy and paste the
    cells that you need.
mailing-files = Personal files
mailing-files-hint = Choose them or drop them here. Each goes only to the row that names it.
mailing-file-count =
    { $count ->
        [one] { $count } file
       *[other] { $count } files
    }
mailing-remove-all = Remove all
mailing-common-files = Attachments for everybody
mailing-limits = A mailing can have up to { $limit } letters, with { $size } in total.
mailing-factor-hint =
    With a passphrase, each letter gets its own, which you download after sending. Codes by SMS need a column of mobile
    numbers.
mailing-reference-hint = For rows without a reference of their own. Recipients do not see it.
mailing-file-too-large =
    { $name } exceeds the limit of { $size } for one letter. It was not added, nor were any files after it.
mailing-files-too-many =
    A mailing can have at most { $limit } files with { $size } in total. Divide it into several mailings.
mailing-no-rows = Paste a table with at least one recipient.
mailing-too-many-rows =
    The table can have at most { $limit } rows and { $columns } columns. Divide it into several mailings, or paste fewer
    columns.

## Mailings: the review

mailing-columns = Columns of your table
mailing-column-address = E-mail address
mailing-column-name = Name
mailing-column-surname = Surname, if separate
mailing-column-file = File name
mailing-column-second-file = Second file
mailing-column-phone = Mobile number
mailing-column-row = Row
mailing-no-column = No column
mailing-apply = Use these columns
mailing-skipped = Taken as a title or headings, and not sent:
mailing-row = Row { $number }
mailing-letter-count =
    { $count ->
        [one] { $count } letter
       *[other] { $count } letters
    }
mailing-send =
    { $count ->
        [one] Send { $count } letter
       *[other] Send { $count } letters
    }
mailing-preview = Preview
mailing-preview-title = Preview of row { $number }
mailing-previous = Previous
mailing-next = Next
mailing-back = Back to the review
mailing-problems =
    { $count ->
        [one] { $count } problem to correct before sending
       *[other] { $count } problems to correct before sending
    }
mailing-unused = No row names these files, so nobody will get them
mailing-unusable = These files are empty or have the same name (oldest first)
mailing-choose-address =
    Several columns could have the e-mail addresses: { $columns }. Select the one whose addresses are to get the
    letters.
mailing-choose-phone =
    Several columns could have the mobile numbers: { $columns }. Select the one whose numbers are to get the codes.
mailing-no-file-column = Select the column with the file names, or remove the personal files.
mailing-too-large =
    Together the letters exceed { $size }. Attachments for everybody count once for each letter. Divide the mailing.
mailing-stray-quote = A quotation mark joins this row with the following ones. Remove it.
mailing-unread-cell =
    In column { $column }, the workbook has a cell that cannot be read as you see it, such as a date, an amount or an
    error. Replace “#?” in the table with the right text, or paste the cells instead.
mailing-no-address =
    The e-mail address is missing. Add it, or delete the row and post this letter yourself: it will then be in no list.
mailing-bad-address = “{ $entry }” is not a valid e-mail address. Each row needs exactly one.
mailing-lost-plus = Spreadsheets drop a leading + or 00: format the column as text, and enter the numbers again.
mailing-long-reference = Shorten the reference to { $limit } characters.
mailing-no-file = The file name is missing.
mailing-missing-file = No file is named “{ $name }”. Add it, or enter its whole name with the ending.
mailing-ambiguous-file = Several files are named “{ $name }”. Keep only the right one below.
mailing-shared-file = Row { $number } also names “{ $name }”. If both are to get it, add a copy under another name.
mailing-common-file =
    “{ $name }” is among the attachments for everybody. Remove it there, and add it to the personal files.
mailing-empty-file = “{ $name }” is empty. Remove it below, and add it again.
mailing-same-row = This is the same letter as in row { $number }. Delete one, or give each its own reference.
mailing-doubt-column =
    Column { $column } also has e-mail addresses. They get no letter. Check that the right column is selected.
mailing-doubt-files =
    Column { $column } has file names, but is not selected, so nobody gets those files. A row can have two files.
mailing-doubt-common =
    Every recipient gets all { $count } attachments. If they are meant for one recipient each, move them to the personal
    files.
mailing-doubt-spreadsheet =
    Every recipient gets the spreadsheet “{ $name }”, with all its rows. If it is your list of recipients, remove it
    from the attachments for everybody.
mailing-doubt-placeholders =
    Nothing from the table is filled in, so every recipient will read exactly this: { $fields }. Reword the subject or
    the message, and put personal details into the personal files.
mailing-doubt-limit =
    Your organisation's daily limit of { $limit } leaves no room for all letters today. The rest will wait on the
    mailing's page until you send them.
mailing-doubt-insider =
    { $recipient } can open the other letters in the portal, and so read the message and the attachments for everybody
    without accepting.
mailing-doubt-phone =
    These rows have different addresses but share a mobile number, which gets all their codes: { $rows }.
mailing-doubt-address = These rows have different names but share an address, which gets all their letters: { $rows }.
mailing-doubt-swapped =
    In these rows, the file's name contains another row's name or reference and not their own: { $rows }. Check that
    nobody gets another person's file.
mailing-doubt-equal = All personal files have the same content. Check that each recipient gets the right one.
mailing-doubt-second = For these rows, a letter with the same subject is already on its way or was accepted: { $rows }.
mailing-doubt-doubled = These rows send several letters to one address, and no reference tells them apart: { $rows }.
mailing-doubt-colleague = A colleague already started a mailing with this subject on { $time }.
mailing-doubt-twin = You already started a mailing with this subject on { $time }.
mailing-confirm = I have checked this, and it is intended

## Mailings: after the start

mailing-open = Show the mailing
mailing-status-waiting = Waiting to be sent
mailing-progress = Sent: { $count } of { $total }
mailing-progress-hint = You can close this page. Sending continues.
mailing-still-leaving = Letters that are being handed to the mail server, and can no longer be stopped: { $count }.
mailing-refresh = Update the list
mailing-stop = Stop sending
mailing-unsent =
    { $count ->
        [one] { $count } letter was not sent.
       *[other] { $count } letters were not sent.
    }
mailing-failed =
    { $count ->
        [one] { $count } letter was not accepted. You may need to send it by post.
       *[other] { $count } letters were not accepted. You may need to send them by post.
    }
mailing-resume-until = You can continue until { $time }.
mailing-resume-title = Send these letters a second time?
mailing-send-others = Send only the others ({ $count })
mailing-stopped-by = { $user } stopped the sending on { $time }.
mailing-withdrawn-by = { $user } withdrew this mailing on { $time }.
mailing-withdrawn-because = Reason: { $reason }
mailing-former-user = A former user
mailing-held = Sending was stopped after this letter was signed. Unless you continue, it will be withdrawn on { $time }.
mailing-held-some =
    Letters that were already signed are withdrawn unless you continue in time: their rows name the date.
mailing-infected = Letters that our malware scanner refused: { $count }.
mailing-unsent-stopped = Sending was stopped.
mailing-unsent-withdrawn = The mailing was withdrawn.
mailing-unsent-expired = Sending was stopped, and the time to accept has passed. We have no record of an invitation.
mailing-unsent-provider = Your provider stopped the sending.
mailing-unsent-restored =
    Our data was restored from a backup, so an invitation may have gone out without being shown here. Please ask our
    support before you continue.
mailing-unsent-sender = The author was no longer permitted to send from this address.
mailing-unsent-file = A file is no longer available. Send this letter as a new mail.
mailing-unsent-quota = Your organisation's storage is full. Please contact our support.
mailing-unsent-limit = Your organisation has reached its daily limit. Continue tomorrow, or contact our support.
mailing-unsent-deadline = The last day to accept has passed or is too close. Send this letter in a new mailing.
mailing-unsent-unavailable = Several attempts failed because of a technical fault. Please try again later.
mailing-unsent-malware =
    Our malware scanner has found { $reason } in this letter. Have your computer checked, and send it as a new mail
    without the infected file.
mailing-unsent-unscanned = A file is too large for our malware scanner. Send smaller files, in several mails.
mailing-unsent-refused = Please give our support this message: { $reason }
mailing-copy = New mailing with this text
mailing-copy-gone = We no longer keep the text of this mailing. Start a new mailing, and enter it again.
mailing-remind = Remind all open
mailing-reminded =
    { $count ->
        [one] { $count } reminder is on its way.
       *[other] { $count } reminders are on their way.
    }
mailing-not-reminded =
    Letters without a new reminder: { $count }. The limit is one per hour and ten per letter, until the deadline.
mailing-withdraw = Withdraw all open
mailing-withdraw-title = Withdraw all open letters?
mailing-withdraw-meaning =
    No further letters are sent, and those that nobody has accepted yet can no longer be opened. A withdrawal cannot be
    undone.
mailing-withdraw-notify = Notify the recipients
mailing-withdraw-unsigned =
    Some letters have not been signed. Their files are deleted, so you have to print those from your own copies.
mailing-downloads = Downloads
mailing-passphrases = Passphrases (CSV)
mailing-passphrases-hint =
    Each recipient needs a personal passphrase to accept. Download the list, and pass them on by phone or letter.
mailing-paper = Letters for the post (ZIP)
mailing-paper-hint =
    For printing: those that were declined, undeliverable, withdrawn or not accepted in time, unless marked as handled,
    with a list.
mailing-handled = Handled
mailing-first-sent = First sent to { $recipient } ({ $status })
mailing-partly-handled =
    The letters that you downloaded are marked as handled. Others have failed since: download again to get them.
mailing-not-downloaded =
    Nothing was marked as handled. Download the letters for the post first.
mailing-mark-missing = If a letter is missing from the download, mark it on its own page.
mailing-paper-included = Included. The names of its files begin with the row number.
mailing-paper-listed = Not included.
mailing-paper-missing = Missing: our copy has been deleted or cannot be read. Please print your own.
mailing-paper-incomplete = Missing letters: { $count }. They are marked in index.csv.
mailing-zip = Certificates (ZIP)
mailing-zip-hint = The evidence for your records. Save it once every letter has an outcome.
mailing-csv = List (CSV)
mailing-csv-hint = Every row with its status, for your spreadsheet.

## Mailings: summaries

mailing-outcome-sent = Mailing sent
mailing-outcome-incomplete = Mailing incomplete
mailing-outcome-withdrawn = Mailing withdrawn
mailing-outcome-obstacles = Mailing needs attention
mailing-outcome-ended = Mailing finished
mailing-summary-sent =
    All letters of your mailing have been sent. We will write again if there are problems, and when every letter has an
    outcome.
mailing-summary-incomplete =
    Sending has ended, and your mailing has letters that were not sent. Its page in the portal gives the reasons.
mailing-summary-withdrawn = Your mailing was withdrawn. This is its current state:
mailing-summary-obstacles = There are new reports on your mailing. This is its current state:
mailing-summary-ended = No letter of your mailing is open any more. This is the result:
mailing-summary-news = New problems:
mailing-summary-more = Further letters with new problems: { $count }.
mailing-summary-paper =
    Letters that were declined, undeliverable, withdrawn or not accepted in time are ready in the portal, to be printed
    for the post.
mailing-file-until =
    The evidence of a mailing is not sent by e-mail. Please save “Certificates (ZIP)” from the portal by { $time }.
    After that, only your saved files prove what you wrote.
mailing-summary-link = The portal shows each letter with its status and evidence:
