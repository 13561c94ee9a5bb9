# For docs/evidence/archive.md.

create_archive() {
    printf '#!/bin/sh\nexec "%s" -W ignore -m pyhanko "$@"\n' "$PROGRAMS/../pyhanko/bin/python" > "$HOST/bin/pyhanko"
    chmod +x "$HOST/bin/pyhanko"
    echo '127.0.0.1 tsa.example.org' >> /etc/hosts
    read -r _ < <(python3 "$HIDDEN/archive_pki.py" 2> pki.log)
    cat pki/root-?.pem > roots.pem
    cat pki/seal.pem pki/root-1.pem > seal.pem
    . dev/env
    cp "$FAIRPOST_CLUSTER" cluster.trust
    printf 'Subject: Notice\r\n\r\nYour lease ends.\r\n' > notice.eml
    fairpost seal --identity "$FAIRPOST_SENDER" --to "$FAIRPOST_RECIPIENT_CARD" --output sealed.eml notice.eml
    fairpost open --identity "$FAIRPOST_RECIPIENT" sealed.eml
    expect 0 'can be validated until' fairpost proof --identity "$FAIRPOST_SENDER" --pdf --output never.pdf \
        --seal-cert seal.pem --seal-key pki/seal.key --timestamp-url http://tsa.example.org sealed.eml
    mkdir archive
    cp never.pdf archive/certificate.pdf
}

thirty_years() {
    FAKETIME_NO_CACHE=1 FAKETIME_DONT_FAKE_MONOTONIC=1 FAKETIME=+0d LD_PRELOAD='/usr/$LIB/faketime/libfaketime.so.1' \
        "$PROGRAMS/../pyhanko/bin/python" -B -W ignore "$HIDDEN/archive_years.py"
}
