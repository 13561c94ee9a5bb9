# Postfix and OpenDKIM with the settings from `fairpost-gateway init`, and Mailpit as everybody's mailbox. Port 10587
# admits the node without a login. Port 25 has the milter too, as wherever ordinary mail is signed or verified.
apiVersion: v1
kind: Service
metadata: {name: postfix, namespace: mail}
spec:
  clusterIP: 10.96.0.25
  selector: {app: postfix}
  ports:
    - {name: smtp, port: 25}
    - {name: sealed, port: 10026}
    - {name: incoming, port: 10028}
    - {name: certified, port: 10587}
    - {name: mailpit, port: 8025}
---
apiVersion: v1
kind: Pod
metadata: {name: postfix, namespace: mail, labels: {app: postfix}}
spec:
  automountServiceAccountToken: false
  volumes: [{name: settings, secret: {secretName: settings}}]
  containers:
    - name: postfix
      image: localhost/postfix:1
      volumeMounts: [{name: settings, mountPath: /settings}]
      readinessProbe: {tcpSocket: {port: 25}, periodSeconds: 3}
      command: [bash, -ec]
      args:
        - |
          install -o opendkim -m 0600 /settings/fairpost.private /etc/dkimkeys
          sed -i '/^Socket/d' /etc/opendkim.conf
          cat /settings/opendkim.conf >>/etc/opendkim.conf
          install -d -o opendkim /run/opendkim && opendkim
          cat /settings/main.cf >>/etc/postfix/main.cf
          sed -e 's/smtpd_sasl_auth_enable=yes/mynetworks=10.200.0.1,10.244.0.1/' \
              -e 's/permit_sasl_authenticated/permit_mynetworks/' -e '/smtpd_sasl\|smtpd_tls\|smtpd_sender/d' \
              /settings/master.cf /settings/master-inbound.cf >>/etc/postfix/master.cf
          postconf -F '*/*/chroot = n'
          postconf myhostname=mail.example.org maillog_file=/dev/stdout 'relayhost=[127.0.0.1]:1025' \
              smtpd_peername_lookup=no smtpd_milters=inet:127.0.0.1:8891 mydestination= inet_protocols=ipv4 \
              'relay_domains=certified.example.org example.org' queue_run_delay=2s minimal_backoff_time=2s \
              maximal_backoff_time=4s
          postconf "relay_recipient_maps=$(postconf -h relay_recipient_maps), inline:{@example.org=OK}"
          cd /settings
          sh add-login.sh submission.secret
          sh add-relay-login.sh relay.pem
          exec postfix start-fg
    - name: mailpit
      image: docker.io/axllent/mailpit:v1.30.1
      args: [--smtp, "127.0.0.1:1025", --smtp-disable-rdns, --disable-version-check]
