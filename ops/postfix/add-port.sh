#!/bin/sh
# Adds a port for certified mail to master.cf, and carries your own filters over to it. Run it as root, and then reload
# Postfix. It reads the templates beside it.
#
#   add-port.sh inbound [SERVICE]   mail from other providers, which SERVICE takes: by default, that on port 25
#   add-port.sh connector           mail from Microsoft 365 and Google Workspace
#   add-port.sh submission          customers' mail; install.sh runs this
set -eu
templates=$(dirname "$0")

fail() {
    echo "add-port.sh: $1" >&2
    exit 1
}
has_service() {
    postconf -M "$1" 2> /dev/null | grep -q .
}
has_option() {
    postconf -P "$1/$2" 2> /dev/null | grep -q .
}
# value SERVICE PARAMETER: the service's own, or else that of main.cf.
value() {
    if has_option "$1" "$2"; then postconf -Ph "$1/$2"; else postconf -h "$2"; fi
}
# append TEMPLATE SERVICE: the service is one that the template defines.
append() {
    ! has_service "$2" || fail "master.cf has $2 already, and nothing was changed"
    { echo; cat "$templates/$1"; } >> "$(postconf -h config_directory)/master.cf"
}
# set_option SERVICE PARAMETER VALUE NAME: postconf -P takes no spaces, so such a value goes into main.cf as NAME.
set_option() {
    case $3 in
        *[[:space:]]*)
            postconf -P "$1/$2=\$$4" 2> /dev/null
            postconf "$4 = $3"
            ;;
        *) postconf -P "$1/$2=$3" ;;
    esac
}
# copy FROM TO KIND PARAMETER...: those that the service FROM sets itself.
copy() {
    from=$1 to=$2 kind=$3
    shift 3
    for name; do
        if has_option "$from" "$name"; then
            set_option "$to" "$name" "$(value "$from" "$name")" "fairpost_${kind}_$name"
        fi
    done
}
# extend SERVICE PARAMETER MORE NAME: appends to the template's value.
extend() {
    own=$(value "$1" "$2")
    [ -z "$3" ] || set_option "$1" "$2" "${own:+$own,}$3" "$4"
}
# end_of_data PORT RULES KIND: the template's FILTER comes before them, which may permit early, and after them.
end_of_data() {
    name=smtpd_end_of_data_restrictions
    extend "$1" $name "${2:+$2,$(value "$1" $name)}" "fairpost_$3_$name"
}

# The service that takes customers' ordinary mail, if there is one.
model=none/inet
for service in 465 smtps submissions 587 submission; do
    if has_service $service/inet; then model=$service/inet; fi
done
cleanup=$(value $model cleanup_service_name)/unix

case ${1:-} in
    inbound)
        port=smtp/inet
        # Behind postscreen.
        if has_service smtpd/pass; then port=smtpd/pass; fi
        port=${2:-$port}
        back=127.0.0.1:10028/inet
        [ "$(postconf -Fh "$port/command" 2> /dev/null | cut -d ' ' -f 1)" = smtpd ] ||
            fail "$port is no smtpd in master.cf: give the service's name and type, such as 192.0.2.1:25/inet"
        [ -z "$(value "$port" smtpd_proxy_filter)" ] ||
            fail "$port has smtpd_proxy_filter: give the service on which that returns mail, such as 127.0.0.1:10035/inet"
        filter=$(value "$port" content_filter)
        options=$(value "$port" receive_override_options)
        case $filter in fairpost:*) fail "$port leads to the gateway already, and nothing was changed" ;; esac
        if ! has_service $back; then
            append master-inbound.cf $back
        elif postconf -P 2> /dev/null | grep -q '/content_filter = fairpost:.*:10027$'; then
            [ "$(value $back content_filter)" = "$filter" ] ||
                fail "$back serves a port with another content filter: give $port the same one first"
        fi
        # The filter moves behind the gateway. If it expands the aliases when it returns a mail, it goes on doing so.
        if [ "$(value $back content_filter)" != "$filter" ]; then
            set_option $back content_filter "$filter" fairpost_inbound_filter
        fi
        case $options in
            *no_address_mappings*)
                own=$(value $back receive_override_options | sed 's/,no_address_mappings//')
                [ -z "$filter" ] || postconf -P "$back/receive_override_options=$own,no_address_mappings"
                ;;
            *)
                options=$(echo "${options:+$options,}no_address_mappings" | tr -s ', ' ,)
                postconf -P "$port/receive_override_options=$options"
                ;;
        esac
        postconf -P "$port/content_filter=fairpost:[127.0.0.1]:10027"
        ;;
    connector)
        append master-connector.cf fairpost-connector-cleanup/unix
        milters=$(value $model smtpd_milters)
        opendkim=$(value 10588/inet smtpd_milters)
        # The socket that restrict-dkim.sh has given it.
        if postconf -P 2> /dev/null | grep -q unix:opendkim/fairpost.sock; then opendkim=unix:opendkim/fairpost.sock; fi
        case $milters in
            *:8891* | *"$opendkim"*) ;;
            *) milters=$opendkim${milters:+,$milters} ;;
        esac
        set_option 10588/inet smtpd_milters "$milters" fairpost_connector_milters
        for name in header_checks mime_header_checks nested_header_checks milter_header_checks; do
            # Expanded, since the middle two default to the first. Postfix reads $$ as $.
            tables=$(postconf -hx $name | sed 's/\$/$$/g')
            source=$name
            has_option "$cleanup" $name || [ "$(postconf -h $name)" != '$header_checks' ] || source=header_checks
            if has_option "$cleanup" $source; then tables=$(value "$cleanup" $source); fi
            extend fairpost-connector-cleanup/unix $name "$tables" fairpost_connector_$name
        done
        copy "$cleanup" fairpost-connector-cleanup/unix connector body_checks
        end_of_data 10588/inet "$(postconf -h smtpd_end_of_data_restrictions)" connector
        ;;
    submission)
        append master.cf 10587/inet
        copy $model 10587/inet submission smtpd_milters milter_default_action milter_macro_daemon_name \
            smtpd_client_restrictions smtpd_helo_restrictions smtpd_recipient_restrictions smtpd_data_restrictions \
            smtpd_client_message_rate_limit smtpd_client_recipient_rate_limit smtpd_client_auth_rate_limit
        copy "$cleanup" fairpost-cleanup/unix submission header_checks mime_header_checks nested_header_checks \
            body_checks
        # The port has relay restrictions of its own, and main.cf's rule for strangers must not stop customers.
        rules=$(value $model smtpd_recipient_restrictions)
        case $rules in
            *permit_sasl_authenticated*) ;;
            *_unauth_destination*)
                rules=$(echo "$rules" | sed -E 's/(reject|defer)_unauth_destination//g')
                set_option 10587/inet smtpd_recipient_restrictions "$rules" fairpost_recipient_restrictions
                ;;
        esac
        rules=$(value $model smtpd_sender_restrictions)
        extend 10587/inet smtpd_sender_restrictions "$rules" fairpost_sender_restrictions
        end_of_data 10587/inet "$(value $model smtpd_end_of_data_restrictions)" submission
        ;;
    *) fail "say which port to add: inbound, connector or submission" ;;
esac
