# What happens before and after the disaster recovery of a cluster that was reconfigured.

# Waits until all key shares on the host are of this epoch.
only_shares_of() {
    until [ "$(grep -rlE '^(encrypted_)?share = "[0-9a-f]{64}' --exclude=reserve /etc/fairpost /var/lib/fairpost |
        xargs grep -h '^epoch = ' | sort -u)" = "epoch = $1" ]; do sleep 1; done
}

lose_three_servers() {
    only_shares_of "$(current_epoch)"
    install -m 0600 <(echo 'twelve words') copy.passphrase
    for name in n2 n3; do
        fairpostctl share copy --config /etc/fairpost/$name/fairpostd.toml --passphrase-file copy.passphrase > $name.copy
    done
    fairpostctl backup save post.backup
    for name in n2 n3 n4; do
        systemctl stop fairpostd@$name
        rm -r /etc/fairpost/$name /var/lib/fairpost/$name
    done
    cp first.trust cluster.trust
    # As root's home directory is.
    chmod 0700 .
}

no_old_share_is_left() {
    deliver_mail
    only_shares_of "$(current_epoch)"
    proofs_are_served
    fairpostctl backup save --operator backup.key recovered.backup

    # What version 0.2.0 has left in the read-only configuration directory is reported until it is gone.
    left=/etc/fairpost/n2/before.share.toml
    install -o fairpost -m 0600 <(echo 'an old share') $left
    sed -i "s|/var/lib/fairpost/n2/before.share.toml|$left|" /etc/fairpost/n2/fairpostd.toml
    systemctl restart fairpostd@n2
    until grep "^alarm .*n2: an old key share .*$left" <(fairpostctl status); do sleep 1; done
    until grep -x 'fairpost_share_to_erase 1' <(curl -s http://127.0.0.2:7500/metrics); do sleep 1; done
    shred -u $left
    fairpostctl health --wait 240

    systemctl stop fairpostd@n{1,2,3,4}
    grep 'your trust file is old' <(fairpostctl change approve --cluster first.trust --operator ben.key cluster.change 2>&1)
}
