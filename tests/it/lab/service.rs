//! Nodes that outlast their terminal: `service install` under a stand-in for systemd, and `up --background`.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use super::network::address;
use super::process::Detached;
use super::{LIMIT, Lab, Said, binary, within};
use crate::machine::has;
use crate::skip::skip;

/// Stands for `systemctl` and `loginctl`. It notes each call, and runs a unit's command without the caller's settings.
const STAND_IN: &str = r#"#!/bin/sh
here=$(dirname "$0"); units=/etc/systemd/system
echo "$(basename "$0") $*" >>"$here/calls"
[ ! -e "$here/absent" ] || { echo "System has not been booted with systemd" >&2; exit 1; }
[ "$1" != --user ] || { shift; units=$HOME/.config/systemd/user; }
runs() { grep -qs '^State:.[^Z]' "/proc/$(cat "$here/pid")/status"; }
case $1 in
enable)
    line=$(sed -n 's/^ExecStart=//p' "$units/$3")
    cd "/$(sed -n 's/^WorkingDirectory=.//p' "$units/$3")"
    env -i HOME="$HOME" XDG_RUNTIME_DIR="$HOME/run" sh -c "exec $line" >>"$here/journal" 2>&1 </dev/null &
    echo $! >"$here/pid" ;;
disable) kill "$(cat "$here/pid")"; while runs; do sleep 0.1; done; rm "$here/pid" ;;
daemon-reload) ! rm "$here/starting" 2>/dev/null ;;
is-active) runs ;;
is-enabled) [ -e "$here/package" ] ;;
esac
"#;

/// The systemd of one machine, and a user there who is not root.
pub(super) struct Systemd {
    home: PathBuf,
    node: Detached,
}

impl Systemd {
    pub(super) fn new(lab: &Lab, host: usize) -> Option<Self> {
        if !Command::new("unshare").args(["--map-user=1000", "true"]).status().is_ok_and(|it| it.success()) {
            skip("there are no user namespaces here");
            return None;
        }
        let home = lab.file(&format!("home{host}"));
        for directory in ["systemd", "system"] {
            fs::create_dir_all(home.join(directory)).unwrap();
        }
        // A child of another test could inherit a script that this process has open, and nobody could run it.
        fs::write(home.join("stand-in"), STAND_IN).unwrap();
        for tool in ["systemd/systemctl", "systemd/loginctl"] {
            assert!(
                Command::new("install")
                    .args(["stand-in", tool])
                    .current_dir(&home)
                    .status()
                    .unwrap()
                    .success()
            );
        }
        Some(Self { node: Detached(home.join("systemd/pid")), home })
    }

    fn run(&self, lab: &Lab, host: usize, namespace: &str, typed: &str) -> Said {
        let installed = std::path::absolute(binary()).unwrap();
        let (tools, rest) = (self.home.join("systemd"), std::env::var("PATH").unwrap());
        let mut shell = lab.command(host, Path::new("unshare"));
        for name in ["ROUNDTABLE_RUNTIME_DIR", "XDG_STATE_HOME", "XDG_CONFIG_HOME"] {
            shell.env_remove(name);
        }
        shell.env("PATH", format!("{}:{}:{rest}", tools.display(), installed.parent().unwrap().display()));
        shell.env("HOME", &self.home).env("XDG_RUNTIME_DIR", self.home.join("run")).current_dir(&self.home);
        shell.args([namespace, "sh", "-ec", typed]);
        Lab::said(shell)
    }

    /// The user types commands.
    pub(super) fn types(&self, lab: &Lab, host: usize, typed: &str) -> Said {
        self.run(lab, host, "--map-user=1000", typed)
    }

    /// Root types commands, and sees the directory `system` in place of that of the machine's units.
    fn root_types(&self, lab: &Lab, host: usize, typed: &str) -> Said {
        self.run(lab, host, "--mount", &format!("mount --bind system /etc/systemd/system\n{typed}"))
    }

    /// Cuts the power, and starts the user's unit as the next boot does.
    pub(super) fn reboot(&self, lab: &Lab, host: usize) {
        self.node.kill();
        within(LIMIT, "the node has ended", || (!self.node.runs()).then_some(()));
        fs::write(self.home.join("systemd/journal"), "").unwrap();
        assert_eq!(
            self.types(lab, host, "systemctl --user enable --now roundtable-node.service").code,
            Some(0)
        );
        within(LIMIT, "the node is back", || {
            self.read("systemd/journal").contains("back in the swarm").then_some(())
        });
    }

    fn read(&self, path: &str) -> String {
        fs::read_to_string(self.home.join(path)).unwrap_or_default()
    }

    fn verify(&self, unit: &str) {
        if has("systemd-analyze") {
            // It writes to /run.
            let script = "mount -t tmpfs none /run; systemd-analyze verify \"$0\"";
            let mut verify = Command::new("unshare");
            verify.args(["--mount", "sh", "-ec", script]).arg(self.home.join(unit));
            let said = Lab::said(verify);
            assert!(said.code == Some(0) && !said.err.contains("roundtable-node"), "{said:?}");
        }
    }
}

#[test]
#[ignore = "slow"]
fn a_service_joins_by_a_code_once_and_is_back_after_a_reboot() {
    const UNIT: &str = ".config/systemd/user/roundtable-node.service";
    let Some(mut lab) = Lab::bridge(2) else { return };
    let Some(systemd) = Systemd::new(&lab, 1) else { return };
    lab.up_with(0, &["--lan", "--partitions", "4"]);
    lab.ready(0);
    lab.put(0, "greeting", "hello");
    let (mut inviter, from) = (lab.invite(0, "invite"), address(0));
    let code = inviter.code().to_string();
    let install =
        format!("ROUNDTABLE_ZONE=rack/1 roundtable service install --new --join {code} --join {from}");

    fs::write(systemd.home.join("systemd/absent"), "").unwrap();
    let said = systemd.types(&lab, 1, &install);
    assert!(said.code == Some(1) && said.err.contains("@reboot"), "{said:?}");
    fs::remove_file(systemd.home.join("systemd/absent")).unwrap();
    let said = systemd.types(&lab, 1, &format!("{install} --program size=./missing"));
    assert!(said.code == Some(2) && said.err.contains("no executable file"), "{said:?}");
    // The user's manager doesn't answer at first.
    fs::write(systemd.home.join("systemd/starting"), "").unwrap();

    let said = systemd.types(&lab, 1, &install);
    let unit = systemd.read(UNIT);
    assert!(
        said.code == Some(0) && said.out.contains(&unit) && said.out.contains("journalctl --user -u"),
        "{said:?}"
    );
    assert!(
        unit.contains(" --zone=rack/1 ")
            && ![&code, " rt1", "=rt1", "--new"].iter().any(|it| unit.contains(it)),
        "{unit}"
    );
    assert!(systemd.read("systemd/calls").contains("loginctl enable-linger 1000\n"));
    let ticket = systemd.home.join(".local/state/roundtable/roundtable-node.service/ticket-1");
    assert_eq!(ticket.metadata().unwrap().permissions().mode() & 0o777, 0o600);
    systemd.verify(UNIT);
    assert!(systemd.types(&lab, 1, "roundtable service install").err.contains("`roundtable service remove`"));

    within(LIMIT, "the node has data", || {
        (lab.json(0, &["where", "greeting"])?["replicas"].as_array()?.len() == 2).then_some(())
    });
    systemd.reboot(&lab, 1);
    within(LIMIT, "it serves", || {
        (systemd.types(&lab, 1, "roundtable get greeting").out == "hello").then_some(())
    });
    assert_eq!(systemd.types(&lab, 1, "roundtable service remove").code, Some(0));
    assert!(!systemd.home.join(UNIT).exists() && !ticket.exists() && !systemd.node.runs());
    assert!(systemd.home.join(".local/state/roundtable/1/swarm").exists());
}

#[test]
fn the_service_of_root_leaves_other_units_alone_and_shows_no_secret() {
    const UNIT: &str = "system/roundtable-node.service";
    let Some(lab) = Lab::machine_without_network() else { return };
    if !has("systemctl") {
        return;
    }
    let Some(systemd) = Systemd::new(&lab, 0) else { return };
    let secret = "5a".repeat(32);
    std::os::unix::fs::symlink("/bin/cat", systemd.home.join("cat")).unwrap();
    let install = format!(
        "ROUNDTABLE_SECRET={secret} roundtable service install --partitions 1 --data-dir 'my data' --program copy=./cat"
    );
    for (file, why) in [("systemd/package", "/etc/default/roundtable"), (UNIT, "has not written it")] {
        fs::write(systemd.home.join(file), "theirs").unwrap();
        let said = systemd.root_types(&lab, 0, &install);
        assert!(said.code == Some(1) && said.err.contains(why), "{said:?}");
        assert_eq!(systemd.root_types(&lab, 0, "roundtable service remove").code, Some(1));
        assert_eq!(systemd.read(file), "theirs");
        fs::remove_file(systemd.home.join(file)).unwrap();
    }
    let said = systemd.root_types(&lab, 0, &install);
    let unit = systemd.read(UNIT);
    assert!(
        said.code == Some(0) && unit.contains("multi-user.target") && !unit.contains(&secret),
        "{said:?}"
    );
    systemd.verify(UNIT);
    let put = format!("ROUNDTABLE_SECRET={secret} roundtable put key value --server 127.0.0.1:7400");
    assert_eq!(systemd.root_types(&lab, 0, &put).code, Some(0));
    assert!(
        systemd.home.join("my data/swarm").exists() && !systemd.read("systemd/calls").contains("loginctl")
    );
    let said = systemd.root_types(&lab, 0, "roundtable stop");
    assert!(
        said.code == Some(0) && said.err.contains("`systemctl start roundtable-node.service`"),
        "{said:?}"
    );
}

#[test]
#[cfg(target_os = "linux")]
fn a_node_in_the_background_is_ready_when_its_command_returns() {
    let lab = Lab::this_machine();
    for first in [true, false] {
        let started = lab.json(0, &["up", "--background", "--partitions", "1"]).expect("an answer");
        fs::write(lab.file("pid"), started["pid"].to_string()).unwrap();
        let node = Detached(lab.file("pid"));
        let log = fs::read_to_string(started["log"].as_str().unwrap()).unwrap();
        assert!(log.contains(" listens on ") && !log.contains("warning"), "{log}");
        assert_eq!(rustix::process::getsid(node.pid()).ok(), node.pid(), "no terminal ends it");
        assert_eq!(
            lab.cli(0, &["put", "greeting", "hello", "--if-absent"]).code,
            Some(if first { 0 } else { 4 })
        );

        let said = lab.cli(0, &["up", "--background", "--new"]);
        assert!(said.code == Some(1) && said.err.contains("stop it first"), "{said:?}");
        assert_eq!(lab.cli(0, &["stop"]).code, Some(0));
        within(LIMIT, "the process ends", || (!node.runs()).then_some(()));
    }
}
