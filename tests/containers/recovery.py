"""Recovers from a disaster: n1 survives, n2 has an escrow file, n3 a backup with a passphrase, and n4 nothing."""

import base64
import gzip
import re
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import mail
import members
from cluster import PAGE, execute, get
from members import CONFIG, as_member
from support import eventually, shell

PASSPHRASE = "twelve other words that nobody would think of"
NAMES = ["n1", "n2", "n3", "n4"]


def for_each(names, action):
    """The owners work at the same time."""
    with ThreadPoolExecutor() as pool:
        return list(pool.map(action, names))


def lose_three_members():
    shell(f"umask 077; echo {PASSPHRASE} > copy.passphrase")
    PAGE.run("--passphrase-file -", as_member("n3"))
    saved = Path("n3.copy").read_text()
    PAGE.run("cat share.escrow", as_member("n3"), codes=[1])
    assert Path("n3.copy").read_text() == saved, "a failed backup has replaced the last one"
    for action in ["close", "open"]:
        execute("fairpost-n3-0", f"fairpostctl share {action} {CONFIG} --passphrase-file -", stdin=PASSPHRASE)
    mail.exchange("second")
    shell("fairpostctl backup save --operator backup.key post.backup")
    # Uninstalling deletes Helm's history, which `recover` searches.
    Path("stored-before").write_text(stored_in_kubernetes())
    for_each(NAMES[1:], members.remove)


def set_up(name):
    """Steps 2 and 3. Returns the file with the member's old share."""
    if name == "n1":
        PAGE.refuses("stop the server first", "storage paths")
        members.stop(name)
        PAGE.run("storage paths")
        PAGE.refuses("File exists", "storage paths")
        PAGE.run("storage paths", ("' old", "' again"))
    else:
        differences = {
            "n2": [("--passphrase-file copy.passphrase", "--key-part ada.part --key-part ben.part")],
            "n3": [],
            "n4": [("--copy n4.copy --passphrase-file copy.passphrase", ""), ("kubectl cp", "# kubectl cp")],
        }
        PAGE.run("--copy n2.copy", as_member(name, "n2"), members.port(name), members.values(name), *differences[name])
        members.publish(name)
    return "" if name == "n4" else execute(f"fairpost-{name}-0", "cat before.share.toml")


def restore(name):
    # What an interrupted copy has left.
    execute(f"fairpost-{name}-0", "mkdir post.backup")
    PAGE.run("backup restore", as_member(name))
    PAGE.run("rm -r post.backup", as_member(name))
    # `kubectl wait --for create` would be content with the old pod, and then fail when that is deleted.
    ports = f"kubectl get pod/fairpost-{name}-0 --ignore-not-found --output jsonpath={{.spec.containers[0].ports}}"
    eventually("the server's pod", lambda: shell(ports))


def recover():
    shell("fairpostctl backup save post.backup", codes=[2])
    shell("cp post.backup/cluster.trust cluster.trust")
    # What the members' files have in common is public.
    found = [long_words(share) for share in for_each(NAMES, set_up)[:3]]
    secrets = set.union(*found) - set.intersection(*found)

    def has_old_share(name):
        return bool(secrets & long_words(volume_text(name)))

    assert all(map(has_old_share, NAMES[:3])), "the search finds nothing"
    shell(f"fairpostctl change new --loss 0s {' '.join(f'--card {name}.card' for name in NAMES)} > cluster.change")
    shell("for name in ada ben; do fairpostctl change approve --operator $name.key cluster.change; done")
    for_each(NAMES, restore)
    shell("fairpostctl change apply --wait 240 cluster.change")
    for name in ["first", "second"]:
        mail.prove(name)
    mail.exchange("third")

    eventually("the old shares' erasure", lambda: not any(map(has_old_share, NAMES)))
    parts = [line for name in ["ada", "ben"] for line in Path(f"{name}.part").read_text().splitlines()[1:2]]
    stored = Path("stored-before").read_text() + stored_in_kubernetes()
    assert Path("cluster.change").read_text().splitlines()[-2] in stored, "the search finds nothing"
    assert not [secret for secret in [*secrets, *parts, PASSPHRASE] if secret in stored]
    assert not list(Path("/dev/shm").rglob("*share.toml")) and not list(Path().glob("n?/*share.toml"))

    shell("fairpostctl backup save check.backup; kubectl cp check.backup fairpost-n1-0:check.backup")
    execute("fairpost-n1-0", "fairpostctl backup verify --cluster cluster.trust --data old/data check.backup")
    # The recovered members start again without their old shares.
    shell("kubectl delete pod fairpost-n1-0 fairpost-n2-0")
    members.healthy()


def long_words(text):
    return set(re.findall(r"[\w+/=]{40,}", text))


def volume_text(name):
    """All files on the member's volume that may be shares."""
    volume = get(f"pvc/data-fairpost-{name}-0")["spec"]["volumeName"]
    return "".join(
        path.read_text() for path in Path(get(f"pv/{volume}")["spec"]["local"]["path"]).rglob("*share*.toml")
    )


def stored_in_kubernetes():
    """The text of all Secrets and ConfigMaps, and so of Helm's history."""
    texts = []
    for it in get("secrets,configmaps")["items"]:
        encoded = it.get("data" if it["kind"] == "Secret" else "binaryData", {})
        contents = [base64.b64decode(value) for value in encoded.values()]
        if it.get("type") == "helm.sh/release.v1":
            contents = [gzip.decompress(base64.b64decode(content)) for content in contents]
        texts += [str(it), *(content.decode(errors="replace") for content in contents)]
    return "\n".join(texts)
