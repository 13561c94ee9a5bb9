## The senders' portal
