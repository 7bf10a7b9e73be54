//! Every command that runs a child or writes a file, against every way to end and every kind of file.

use std::fs::{self, File};
use std::io::{Read as _, Write as _};
use std::path::{Path, PathBuf};
use std::process::Command;

use rustix::fs::{XattrFlags, getxattr, setxattr};
use rustix::process::{Signal, kill_process};

use crate::fixtures::lab::accounts::as_account;
use crate::fixtures::lab::process::{Detached, Process};
use crate::fixtures::lab::{LIMIT, Lab, binary, within};
use crate::fixtures::skip::skip;

#[derive(Debug, Clone, Copy, PartialEq)]
enum End {
    Signal(Signal),
    CtrlC,
    ClosedTerminal,
}

const KILL: End = End::Signal(Signal::KILL);
const TERM: End = End::Signal(Signal::TERM);
const ENDS: [End; 6] =
    [End::Signal(Signal::INT), TERM, End::Signal(Signal::HUP), End::CtrlC, End::ClosedTerminal, KILL];

/// Starts a server without `exec`, and hides Ctrl-C behind an ordinary exit code.
const WRAPPER: &str =
    "trap 'exit 1' INT; echo $$ >wrapper.id; $AWAY sh ../server >/dev/null 2>&1 & sleep 600 & wait";
/// Needs a moment to save, and saves only if its lock is still held then.
const SERVER: &str = r#"trap 'asked=1; trap "" TERM HUP' TERM HUP; echo $$ >server.id
while [ ! "$asked" -a -e server.id ]; do sleep 0.1; done
sleep ${SAVING:-0.5}; [ ! "$ROUNDTABLE_LOCK_NAME" ] || "$RT" locks "$ROUNDTABLE_LOCK_NAME" && : >saved"#;

/// A node with the offer `copy`, and with `numbers` as a file and a dataset. They are more than a pipe takes.
fn lab() -> Lab {
    let mut lab = Lab::this_machine();
    lab.up(0, &["--partitions", "1", "--program", "copy=cat", "--program", "odd=grep -v 2"]);
    lab.ready(0);
    let numbers: Vec<_> = (1..=8).map(|number| number.to_string().repeat(20_000) + "\n").collect();
    for (name, text) in [("wrapper", WRAPPER), ("server", SERVER), ("numbers", &numbers.concat())] {
        fs::write(lab.file(name), text).unwrap();
    }
    Cell::new(&lab, "set-up").holds("$RT dataset put numbers ../numbers");
    lab
}

/// A cell of a table, with a directory of its own. In its scripts, `$RT` is the program, and `$NAME` is unique.
struct Cell<'a> {
    lab: &'a Lab,
    what: String,
    directory: PathBuf,
}

impl<'a> Cell<'a> {
    fn new(lab: &'a Lab, what: impl std::fmt::Debug) -> Self {
        let directory = lab.file(&format!("cell{}", rand::random::<u64>()));
        fs::create_dir(&directory).unwrap();
        Self { lab, what: format!("{what:?}"), directory }
    }

    fn command(&self, words: &[&str]) -> Command {
        let mut command = self.lab.command(0, Path::new("env"));
        command.arg("--default-signal").args(words).current_dir(&self.directory);
        command
            .env("RT", binary())
            .env("NAME", self.directory.file_name().unwrap())
            .env("SHELL", "/bin/bash");
        command
    }

    #[track_caller]
    fn holds(&self, script: &str) {
        let said = Lab::said(self.command(&["bash", "-exo", "pipefail", "-c", script]));
        assert!(said.code == Some(0), "{}: {said:?}: {}", self.what, self.output());
    }

    fn output(&self) -> String {
        fs::read_to_string(self.directory.join("said")).unwrap_or_default()
    }

    /// Waits for the process that writes its id into this file.
    fn process(&self, file: &str) -> Detached {
        let process = Detached(self.directory.join(file));
        within(LIMIT, &format!("{}: there is a {file}", self.what), || process.pid());
        process
    }

    fn outlives(&self, process: &Detached) {
        within(LIMIT, &format!("{}: {} ends", self.what, process.0.display()), || {
            (!process.runs()).then_some(())
        });
    }

    /// Both ends of a new pipe with this name.
    fn pipe(&self, name: &str) -> File {
        self.holds(&format!("mkfifo {name}"));
        File::options().read(true).write(true).open(self.directory.join(name)).unwrap()
    }

    /// Starts a command line; on a terminal if its end needs one.
    fn start(&self, line: &str, end: End) -> Process {
        let line = format!("echo $$ >id; exec {line}");
        let command = match end {
            End::Signal(_) => self.command(&["bash", "-c", &line]),
            End::CtrlC | End::ClosedTerminal => self.command(&["script", "-qec", &line, "/dev/null"]),
        };
        Process::spawn(command, &self.directory.join("said"))
    }

    /// Ends the started program. It finds a signal together with the end of its `input`, as on a busy machine.
    fn end(&self, started: &mut Process, end: End, input: Option<File>) -> Option<i32> {
        let program = self.process("id");
        match end {
            End::Signal(signal) => {
                started.signal(Signal::STOP);
                within(LIMIT, "it stops", || started.is_stopped().then_some(()));
                started.signal(signal);
                drop(input);
                started.signal(Signal::CONT);
            }
            End::CtrlC => started.types("\x03"),
            End::ClosedTerminal => started.kill(),
        }
        self.outlives(&program);
        started.ended(LIMIT).code()
    }
}

/// Runs the cells of a row at once.
fn row<T: Send>(cells: impl IntoIterator<Item = T>, check: impl Fn(T) + Sync) {
    std::thread::scope(|scope| {
        for cell in cells {
            scope.spawn(|| check(cell));
        }
    });
}

#[test]
#[ignore = "slow"]
fn a_server_behind_a_wrapper_saves_and_is_gone_before_anything_is_released() {
    let lab = lab();
    for command in [
        "$RT lock $NAME -- sh ../wrapper",
        "env AWAY='setsid -f env -u ROUNDTABLE_LOCK_MARKS' $RT elect $NAME -- sh ../wrapper",
        "$RT register $NAME here -- sh ../wrapper",
        "$RT shards $NAME --count 1 -- sh ../wrapper",
        "$RT members --watch -- sh ../wrapper",
        "$RT up --runtime-dir run --in-memory --port 0 --partitions 1 --program 'it=sh ../wrapper'",
    ] {
        let broken = [(TERM, "&>/dev/full"), (TERM, "&> >(true)")];
        row(ENDS.map(|end| (end, "")).into_iter().chain(broken), |(end, output)| {
            let cell = Cell::new(&lab, (command, end, output));
            let mut started = cell.start(&format!("{command} {output}"), end);
            let _job = command.contains("--program").then(|| {
                let job = "set -- $RT --runtime-dir run job; until $@ offers | grep ^it; do sleep 0.2; done; exec $@ run it -i id";
                Process::spawn(cell.command(&["sh", "-c", job]), &cell.directory.join("job"))
            });
            let server = cell.process("server.id");
            cell.end(&mut started, end, None);
            if end == KILL {
                cell.outlives(&server);
            } else {
                assert!(
                    !server.runs() && cell.directory.join("saved").exists(),
                    "{}: {}",
                    cell.what,
                    cell.output()
                );
            }
        });
    }
}

#[test]
#[ignore = "slow"]
fn the_lease_is_renewed_for_a_slow_server_and_a_deaf_one_is_killed() {
    let lab = lab();
    row([("7", "--grace 1m", "[ -e saved ]"), ("600", "", "[ ! -e saved ]")], |(saving, grace, outcome)| {
        let cell = Cell::new(&lab, saving);
        let mut lock = cell
            .start(&format!("env SAVING={saving} $RT lock $NAME --lease 5s {grace} -- sh ../wrapper"), TERM);
        let (server, wrapper) = (cell.process("server.id"), cell.process("wrapper.id"));
        kill_process(wrapper.pid().unwrap(), Signal::PIPE).unwrap();
        cell.holds(&format!("$RT lock $NAME -- {outcome}"));
        assert_eq!((server.runs(), lock.ended(LIMIT).code()), (false, Some(141)));
    });
    let cell = Cell::new(&lab, "a command that ends by itself may leave a daemon");
    cell.holds(
        "$RT lock it -- sh -c 'sleep 600 >/dev/null 2>&1 & echo $! >id'; $RT lock it --wait 0s -- true",
    );
    assert!(cell.process("id").runs());
}

#[test]
#[ignore = "slow"]
fn a_daemon_without_marks_ends_with_its_command() {
    let lab = lab();
    let cell = Cell::new(&lab, "as behind `su -`");
    let away = "setsid -f env -u ROUNDTABLE_LOCK_MARKS prlimit --locks=unlimited";
    let mut elect = cell.start(&format!("env AWAY='{away}' $RT elect $NAME -- sh ../wrapper"), TERM);
    let server = cell.process("server.id");
    cell.end(&mut elect, TERM, None);
    assert!(!server.runs() && cell.directory.join("saved").exists(), "{}", cell.output());
}

#[test]
fn after_exec_the_daemon_of_the_caller_stays_and_that_of_the_command_ends() {
    let lab = lab();
    // The caller's service detaches while the command runs. The command's server erases its marks.
    let start = r"(until [ -e server.id ]; do sleep 0.1; done
        setsid -f sh -c 'echo $$ >service.id; exec sleep 600' >/dev/null 2>&1; : >detached) &
        export AWAY='setsid -f env -u ROUNDTABLE_LOCK_MARKS prlimit --locks=unlimited'
        echo $$ >lock.id; exec $RT lock $NAME -- sh ../wrapper";
    let outer = "$RT lock outer$NAME -- sh -c 'sh start; sleep 600'";
    row([("sh start", End::CtrlC), ("setsid -w sh start", TERM), (outer, End::CtrlC)], |(line, end)| {
        let cell = Cell::new(&lab, line);
        fs::write(cell.directory.join("start"), start).unwrap();
        let _started = cell.start(line, end);
        let [lock, server, service] = ["lock.id", "server.id", "service.id"].map(|file| cell.process(file));
        within(LIMIT, "the service is an orphan", || cell.directory.join("detached").exists().then_some(()));
        cell.holds("kill -TERM $(<lock.id)");
        cell.outlives(&lock);
        assert_eq!((server.runs(), service.runs()), (false, true), "{line}: {}", cell.output());
    });
}

#[test]
#[ignore = "slow"]
fn ctrl_c_ends_a_script_as_it_does_with_flock() {
    let lab = lab();
    // The step, the line that runs it, and whether the script goes on with `flock` and with us.
    let table = [
        ("", "$LOCK sh step", [false, false]),
        ("", "$LOCK sh step </dev/null", [false, false]),
        ("", "$LOCK sh step | cat", [false, false]),
        ("", "$LOCK $RT lock inner$NAME -- sh step", [false, false]),
        ("trap 'exit 124' INT", "$LOCK sh step", [false, false]),
        ("trap 'exit 1' INT", "$LOCK sh step", [false, false]),
        // An intended difference: this is how a shell or an editor ends after Ctrl-C.
        ("trap 'exit 0' INT", "$LOCK sh step", [false, true]),
        ("", "trap '' INT; $LOCK sh step || exit", [true, true]),
        ("", "trap '' INT QUIT; $LOCK sh step || exit", [true, true]),
    ];
    for (column, lock) in [(0, "flock file"), (1, "$RT lock $NAME --")] {
        row(table, |(trap, line, goes_on)| {
            let cell = Cell::new(&lab, (lock, trap, line));
            let step = format!("{trap}\necho $$ >step.id; until [ -e pressed ]; do sleep 0.1; done; sleep 2");
            fs::write(cell.directory.join("step"), step).unwrap();
            fs::write(cell.directory.join("steps"), line.replace("$LOCK", lock) + "\n: >went-on").unwrap();
            let mut script = cell.start("bash steps", End::CtrlC);
            let _step = cell.process("step.id");
            script.types("\x03");
            within(LIMIT, "the terminal echoes it", || cell.output().contains("^C").then_some(()));
            fs::write(cell.directory.join("pressed"), "").unwrap();
            script.ended(LIMIT);
            assert_eq!(cell.directory.join("went-on").exists(), goes_on[column], "{}", cell.what);
        });
    }
}

/// Runs a script as the job of a shell on a terminal.
fn start_job(cell: &Cell<'_>, script: &str) -> Process {
    fs::write(cell.directory.join("job"), script).unwrap();
    cell.start("bash -mc 'bash job; echo code $?'", End::CtrlC)
}

#[test]
#[ignore = "slow"]
fn locks_side_by_side_never_stop_their_job_and_return_the_terminal() {
    let lab = lab();
    let cell = Cell::new(&lab, "xargs");
    let mut job = start_job(&cell, "xargs -a <(seq 160) -P 8 -I@ $RT lock $NAME@ -- true && read -r");
    job.types("\n");
    assert_eq!(job.says("code ", LIMIT), "code 0");
}

#[test]
#[ignore = "slow"]
fn an_interrupt_that_nobody_has_typed_does_not_reach_the_script() {
    let lab = lab();
    for command in ["timeout -s INT --preserve-status 0.2 sleep 1h", "sh -c 'kill -INT $PPID; exec sleep 1h'"]
    {
        let cell = Cell::new(&lab, command);
        start_job(&cell, &format!("$RT lock $NAME -- {command}; echo $? >went-on")).ended(LIMIT);
        cell.holds("[ $(<went-on) = 130 ]");
    }
}

#[test]
#[ignore = "slow"]
fn lock_leaves_the_terminal_to_its_caller() {
    let lab = lab();
    for input in ["", "</dev/null"] {
        let cell = Cell::new(&lab, ("make", input));
        let rule = "a b:\n\t$$RT lock $${NAME}$@ -- sh -c 'echo $$$$ >$@.id; exec sleep 1h' </dev/tty";
        fs::write(cell.directory.join("Makefile"), format!("{rule} {input}\n")).unwrap();
        let mut job = start_job(&cell, "make -j a b");
        let steps = [cell.process("a.id"), cell.process("b.id")];
        job.types("\x03");
        for step in &steps {
            cell.outlives(step);
        }

        let cell = Cell::new(&lab, ("prompt", input));
        let dump = "$RT lock $NAME -- sh -c 'echo; until [ -e typed ]; do sleep 0.1; done'";
        let mut job = start_job(
            &cell,
            &format!("{dump} {input} | (read -r; read -rs word </dev/tty; echo $word >typed)"),
        );
        job.types("secret\n");
        assert_eq!(job.says("code ", LIMIT), "code 0");
        cell.holds("[ $(<typed) = secret ]");
    }
}

#[test]
fn only_a_command_on_a_terminal_shares_the_group_of_its_caller() {
    let lab = lab();
    let table = [
        ("$RT lock $NAME -- sh group", End::CtrlC, "="),
        ("$RT elect $NAME -- sh group </dev/null", End::CtrlC, "="),
        ("$RT register $NAME here -- sh group", End::CtrlC, "="),
        ("$RT lock $NAME -- sh group & wait", End::CtrlC, "!="),
        ("$RT put $NAME v; $RT watch $NAME --count 1 -- sh group", End::CtrlC, "!="),
        ("setsid -w sh -c 'sh group caller; $RT lock $NAME -- sh group'", TERM, "!="),
    ];
    row(table, |(line, end, relation)| {
        let cell = Cell::new(&lab, line);
        fs::write(cell.directory.join("group"), "cut -d ' ' -f 5 /proc/$$/stat >${1:-command}").unwrap();
        fs::write(cell.directory.join("steps"), format!("sh group caller; {line}")).unwrap();
        cell.start("bash steps", end).ended(LIMIT);
        cell.holds(&format!("[ $(<caller) {relation} $(<command) ]"));
    });
}

#[test]
fn a_typed_signal_reaches_the_command_once() {
    let lab = lab();
    // `lock` is stopped while the key's signal arrives, so a second one could not merge with it. It then passes SIGTERM
    // on, after all that came before.
    let step = "trap 'echo >>got' INT QUIT; trap 'exit 0' TERM; echo $$ >step.id; echo $PPID >lock.id
        while :; do sleep 0.1; done";
    row([("\x03", Signal::INT), ("\x1c", Signal::QUIT)], |(key, signal)| {
        let cell = Cell::new(&lab, signal);
        fs::write(cell.directory.join("step"), step).unwrap();
        let mut job = cell.start(
            "sh -c 'ulimit -c 0; trap : INT QUIT; $RT lock $NAME --lease 1h -- sh step; :'",
            End::CtrlC,
        );
        let (_step, _lock) = (cell.process("step.id"), cell.process("lock.id"));
        cell.holds(
            "kill -STOP $(<lock.id); until grep -q 'State:.T' /proc/$(<lock.id)/status; do sleep 0.1; done",
        );
        job.types(key);
        within(LIMIT, "the command has the signal", || cell.directory.join("got").exists().then_some(()));
        cell.holds("kill -CONT $(<lock.id); $RT locks $NAME; kill -TERM $(<lock.id)");
        job.ended(LIMIT);
        cell.holds("[ $(wc -l <got) = 1 ]");
    });
}

#[test]
#[ignore = "slow"]
fn on_a_terminal_all_children_end_before_the_next_holder_and_no_signal_reaches_the_caller() {
    let lab = lab();
    // None of them reacts to SIGTERM. They have erased their marks, or left their parent or their group.
    let step = r#"trap '' TERM; keep() { echo $! >>children; }
        $ERASE sleep 600 & keep
        (env -i sleep 600 & keep); (prlimit --locks=unlimited sleep 600 & keep); (setsid sleep 600 & keep)
        timeout -s KILL 600 sh -c 'trap "" TERM; echo $$ >>children; : >ready; exec sleep 600' &
        until [ -e ready ]; do sleep 0.1; done
        echo $ROUNDTABLE_LOCK_TOKEN >token; echo $PPID >lock.id; echo $$ >step.id
        while :; do sleep 600 & keep; sleep 0.05; done"#;
    let note = r#"for signal in HUP INT TERM CONT; do trap "echo $signal >>signals" $signal; done"#;
    let idle =
        format!("{note}; : >idle.$1; until [ -e done -o ! -e idle ]; do sleep 0.1; done; : >survived.$1");
    let ends = [
        "kill -KILL $(<lock.id)",
        "kill -STOP $(<lock.id)",
        "kill -KILL $(<step.id)",
        "$RT locks $NAME --free $(<token) --force",
    ];
    // In the second row, the shell that becomes `lock` has a child, which leaves an orphan while the command runs.
    for before in [
        r#"export ERASE="env -i prlimit --locks=unlimited"; (sh idle orphan &);"#,
        "(until [ -e step.id ]; do sleep 0.1; done; (sh idle orphan &)) &",
    ] {
        let lock = format!("sh -c '{before} exec $RT lock $NAME --lease 10s -- sh step'");
        let steps = format!("{note}; sh idle sibling & {lock} | sh idle pipeline; wait");
        row(ends, |end| {
            let cell = Cell::new(&lab, (before, end));
            fs::write(cell.directory.join("step"), step).unwrap();
            fs::write(cell.directory.join("idle"), &idle).unwrap();
            let _job = start_job(&cell, &steps);
            let (_step, lock) = (cell.process("step.id"), cell.process("lock.id"));
            let others_are = |state: &str| {
                let has_file = |other| cell.directory.join(format!("{state}.{other}")).exists();
                let all = || ["sibling", "orphan", "pipeline"].into_iter().all(has_file).then_some(());
                within(LIMIT, &format!("{}: the others are {state}", cell.what), all);
            };
            others_are("idle");
            cell.holds(end);
            if end.contains("--free") {
                cell.outlives(&lock);
            }
            let runs = r#"grep -s "State:.[^Z]" $(sed "s|.*|/proc/&/status|" children step.id) | grep ."#;
            cell.holds(&format!("$RT lock $NAME -- sh -c '! {runs}'; : >done"));
            others_are("survived");
            cell.holds("! cat signals");
        });
    }
}

#[test]
#[ignore = "slow"]
fn processes_that_proc_hides_end_before_the_next_holder() {
    let Some(user) = as_account(61001) else { return };
    let lab = lab();
    // `/proc` hides a program that its user may run but not read, just as it hides a setuid program.
    let set_up = Cell::new(&lab, "set-up");
    set_up.holds(
        "cd ..; chmod 711 .; install -m 755 $RT program; $RT ticket >ticket; chmod 644 ticket
        install -m 711 /bin/sleep hidden-sleep; install -m 711 /bin/sh hidden-sh",
    );
    let mount = "mount -t proc -o hidepid=2 proc /proc";
    let hides = format!("{mount} && {user} env ../hidden-sh -c 'ls /proc/$$; [ $? != 0 ]'");
    if Lab::said(set_up.command(&["unshare", "--mount", "sh", "-c", &hides])).code != Some(0) {
        return skip("`/proc` can't hide processes here");
    }
    let deaf = "env --ignore-signal=TERM,HUP ../hidden-sleep 600";
    let keep = "echo $! >hidden.id";
    let ends =
        ["kill -TERM $(<lock.id)", "$RT locks $NAME --free $(<token) --force", "kill -KILL $(<lock.id)"];
    // If `lock` is killed, nothing shows whose an orphan or the child of a hidden process is.
    for (step, ends) in [
        (format!("{deaf} & {keep}; wait"), &ends[..]),
        (format!("setsid {deaf} & {keep}; wait"), &ends),
        ("echo $$ >hidden.id; exec ../hidden-sleep 600".to_owned(), &ends),
        (format!("({deaf} & {keep}); sleep 600"), &ends[..2]),
        (format!("(setsid {deaf} & {keep}); sleep 600"), &ends[..2]),
        (format!("../hidden-sh -c '{deaf} & {keep}; wait' & wait"), &ends[..2]),
    ] {
        row(ends, |end| {
            let cell = Cell::new(&lab, (&step, end));
            let job = format!(
                "{mount}; chmod 777 .; unset ROUNDTABLE_RUNTIME_DIR; export HOME=$PWD XDG_STATE_HOME=$PWD XDG_RUNTIME_DIR=$PWD
                {user} ../program lock $NAME --server $(cat ../ticket) -- sh step; sleep 600"
            );
            let begin = "echo $ROUNDTABLE_LOCK_TOKEN >token; echo $PPID >lock.id";
            fs::write(cell.directory.join("step"), format!("{begin}; {step}")).unwrap();
            fs::write(cell.directory.join("job"), job).unwrap();
            let _job = cell.start("unshare --mount sh job", End::CtrlC);
            let (hidden, lock) = (cell.process("hidden.id"), cell.process("lock.id"));
            let name = format!("/proc/{}/comm", hidden.pid().unwrap());
            within(LIMIT, "it is hidden", || {
                fs::read_to_string(&name).ok().filter(|it| it == "hidden-sleep\n")
            });
            cell.holds(end);
            cell.outlives(&lock);
            cell.holds(r#"$RT lock $NAME -- sh -c '! grep -s "State:.[^Z]" /proc/$(cat hidden.id)/status'"#);
        });
    }
}

#[test]
fn a_command_that_cannot_get_the_terminal_is_ended_with_a_message() {
    let lab = lab();
    let cell = Cell::new(&lab, "a watch");
    cell.holds("$RT put $NAME v");
    let mut watch = cell.start("$RT watch $NAME --count 1 -- head -n 1 /dev/tty", End::CtrlC);
    assert_eq!(watch.ended(LIMIT).code(), Some(143));
    assert!(cell.output().contains("tries to use the terminal"), "{}", cell.output());
}

#[test]
#[ignore = "slow"]
fn the_lock_outlasts_the_children_that_timeout_has_signalled() {
    let lab = lab();
    let commands = [
        "sh -c 'exec timeout 1h sh ../wrapper'",
        "timeout --foreground 1h sh ../wrapper",
        "timeout 1h env AWAY='setsid -f' sh ../wrapper",
    ];
    row(commands, |command| {
        let cell = Cell::new(&lab, command);
        let mut lock = cell.start(&format!("$RT lock $NAME -- {command}"), End::CtrlC);
        let server = cell.process("server.id");
        // This is the signal of its timer.
        cell.holds("kill -ALRM $(cut -d ' ' -f 4 /proc/$(<wrapper.id)/stat)");
        assert_eq!(lock.ended(LIMIT).code(), Some(124));
        assert!(!server.runs(), "{command}");
        cell.holds("[ -e saved ]");
    });
}

#[test]
fn a_server_outlives_a_script_whose_last_step_times_out() {
    let lab = lab();
    // The check leaves a process in the group of `timeout`.
    let check = "timeout 0.1 sh -c '(trap \"\" TERM; sleep 1) & wait'";
    let table =
        [("sh", "nohup", ""), ("sh", "setsid", ""), ("sh", "nohup", "exec"), ("setsid -w sh", "nohup", "")];
    row(table, |(shell, detach, exec)| {
        let cell = Cell::new(&lab, (shell, detach, exec));
        let deploy = format!("{detach} sleep 600 >/dev/null 2>&1 & echo $! >server.id; {exec} {check}");
        fs::write(cell.directory.join("deploy"), deploy).unwrap();
        let mut job = start_job(&cell, &format!("$RT lock $NAME -- {shell} deploy; echo exit $?; read -r"));
        let server = cell.process("server.id");
        assert_eq!((&*job.says("exit ", LIMIT), server.runs()), ("exit 124", true), "{}", cell.what);
    });
}

#[test]
#[ignore = "slow"]
fn a_pager_keeps_the_terminal_and_a_shell_keeps_its_daemon_after_ctrl_c() {
    let lab = lab();
    let migration = "$RT lock $NAME -- sh -c 'echo; until [ -s key ]; do sleep 0.1; done'";
    let opened = "{ until [ -e open ]; do sleep 0.1; done;";
    let pager =
        format!("{opened} {migration}; }} | {{ : >open; read first; head -n 1 <&3 >key; }} 3</dev/tty");
    let password = format!("set -m; {migration} | {{ read first; head -n 1 </dev/tty >key; }}");
    let below_timeout = format!(
        "{opened} $RT lock $NAME -- timeout --foreground 1h head -n 1; }} | {{ : >open; cat >key; }} 3</dev/tty"
    );
    for (what, steps) in [
        ("a pager", &*pager),
        ("a later prompt of the pipeline", &password),
        ("a prompt below `timeout --foreground`, beside a pager", &below_timeout),
        ("a prompt as in `$(...)`", "trap '' TTIN; $RT lock $NAME -- head -n 1 | cat >key"),
        ("a SIGINT that nobody typed", "$RT lock $NAME -- timeout -s INT 1 sleep 60; head -n 1 >key"),
    ] {
        let cell = Cell::new(&lab, what);
        fs::write(cell.directory.join("steps"), steps).unwrap();
        let mut script = cell.start("bash steps", End::CtrlC);
        script.types("q\n");
        script.ended(LIMIT);
        cell.holds("[ $(<key) = q ]");
    }

    let cell = Cell::new(&lab, "a shell");
    let shell = "trap pressed=1 INT; echo $$ >step.id; until [ $pressed ]; do sleep 0.1; done
        setsid -f sh -c 'echo $$ >daemon.id; exec sleep 600' >/dev/null 2>&1; sleep 14";
    fs::write(cell.directory.join("step"), shell).unwrap();
    let mut lock = cell.start("$RT lock $NAME -- sh step", End::CtrlC);
    let _step = cell.process("step.id");
    assert_eq!(cell.end(&mut lock, End::CtrlC, None), Some(0));
    assert!(cell.process("daemon.id").runs());
}

#[test]
#[ignore = "slow"]
fn the_daemon_of_a_record_lives_until_its_job_ends() {
    let lab = lab();
    let cell = Cell::new(&lab, "a shared connection");
    // Like `ssh`, the daemon overwrites its environment.
    let record = "read record; if [ $record = 1 ]
        then sleep 1; setsid -f env -i sh -c 'echo $$ >daemon.id; exec sleep 600' >/dev/null 2>&1
        fi; until [ -s daemon.id ]; do sleep 0.1; done
        [ $record = 1 ] || { sleep 3; grep -q sleep /proc/$(cat daemon.id)/cmdline; }";
    fs::write(cell.directory.join("record"), record).unwrap();
    let _node = cell
        .start("$RT up --runtime-dir run --in-memory --port 0 --partitions 1 --program 'it=sh record'", TERM);
    cell.holds(
        "set -- $RT --runtime-dir run job; until $@ offers | grep ^it; do sleep 0.2; done; seq 2 | $@ run it -i -",
    );
    cell.outlives(&cell.process("daemon.id"));
}

#[test]
fn no_signal_reaches_a_stranger_with_the_id_of_a_command_that_has_exited() {
    let own_ids = ["unshare", "--pid", "--fork", "--kill-child", "--mount-proc", "bash", "-exc"];
    let lab = lab();
    let cell = Cell::new(&lab, "a daemon outlives its command");
    if Lab::said(cell.command(&[&own_ids[..], &["echo 9 >/proc/sys/kernel/ns_last_pid"]].concat())).code
        != Some(0)
    {
        return skip("only root can choose the next process id");
    }
    // The daemon ignores SIGTERM, so `register` waits for it. A process keeps the first signal that is fatal.
    let script = r#"mkfifo never; exec 3<>never
        echo 'trap ": >asked" TERM; echo $$ >daemon; while :; do read <&3; done' >daemon.sh
        $RT register $NAME here --lease 1h -- sh -c 'echo $$ >leader; setsid bash daemon.sh & wait' & register=$!
        until [ -s daemon ]; do sleep 0.1; done; read leader <leader; kill $leader
        until [ -e asked ]; do sleep 0.1; done
        until [ "${stranger-}" = $leader ]; do
            echo $((leader - 1)) >/proc/sys/kernel/ns_last_pid; setsid sleep 600 & stranger=$!
        done
        until kill -0 -- -$stranger; do sleep 0.1; done
        kill -HUP $register; kill -TERM $register; while $RT get $NAME; do sleep 0.1; done
        kill -KILL $(<daemon); wait $register || :
        kill -KILL $stranger; wait $stranger || [ $? = 137 ]"#;
    let said = Lab::said(cell.command(&[&own_ids[..], &[script]].concat()));
    assert_eq!(said.code, Some(0), "{said:?}");
}

#[test]
#[ignore = "slow"]
fn half_an_input_becomes_no_result() {
    let lab = lab();
    for command in [
        "sort -o out",
        "sort -o dataset:$NAME",
        "job run distinct -i - -o out",
        "job run copy -i - -o out",
        "dataset put $NAME -",
        "import -",
    ] {
        // The signal races with the end of the input, so one try proves little.
        row(ENDS.into_iter().chain([End::Signal(Signal::INT); 6]), |end| {
            let cell = Cell::new(&lab, (command, end));
            cell.holds("echo old >out");
            let mut input = cell.pipe("in");
            let mut started = cell.start(&format!("$RT {command} <in"), end);
            writeln!(input, r#"{{"key": "k", "value": "v"}}"#).unwrap();
            within(LIMIT, "it has read all", || (rustix::io::ioctl_fionread(&input) == Ok(0)).then_some(()));
            assert_ne!(cell.end(&mut started, end, Some(input)), Some(0), "{}", cell.what);
            cell.holds("[ $(<out) = old -a ! -e out.roundtable.partial ]");
        });
        Cell::new(&lab, command).holds("$RT dataset list >list; ! grep -E 'cell|put' list");
    }
}

#[test]
#[ignore = "slow"]
fn a_signal_is_not_lost_while_its_handler_is_being_installed() {
    // This prolongs the microseconds in which the signal is caught, but the handler isn't ready.
    let slowly = "strace -D -o /dev/null -e inject=rt_sigaction:delay_exit=200ms";
    let lab = lab();
    if Lab::said(Cell::new(&lab, "strace").command(&["strace", "true"])).code != Some(0) {
        return skip("strace is missing, or may not trace here");
    }
    let program = fs::canonicalize(binary()).unwrap();
    for command in ["sort -o out", "job run distinct -i - -o out", "dataset put $NAME -", "import -"] {
        row([Signal::INT, Signal::TERM, Signal::HUP], |signal| {
            let cell = Cell::new(&lab, (command, signal));
            cell.holds("echo old >out");
            let input = cell.pipe("in");
            let mut started = cell.start(&format!("{slowly} $RT {command} <in"), End::Signal(signal));
            within(LIMIT, &format!("{}: it catches the signal", cell.what), || {
                // Bash has handlers too.
                let has_begun = fs::read_link(format!("/proc/{}/exe", started.id())).ok()? == program;
                (has_begun && started.catches(signal)).then_some(())
            });
            started.signal(signal);
            drop(input);
            assert!(!started.ended(LIMIT).success(), "{}: {}", cell.what, cell.output());
            cell.holds("[ $(<out) = old ]; $RT dataset list >list; ! grep $NAME list");
        });
    }
}

/// Each writes the file that follows it. Its script succeeds if `got` is the whole of that, and nothing else.
const WRITERS: [(&str, &str); 7] = [
    ("sort ../numbers -o", "cmp got ../numbers"),
    ("job run distinct -i ../numbers -o", "sort got | cmp - ../numbers"),
    ("job run copy -i ../numbers -o", "cmp got ../numbers"),
    ("dataset get numbers", "cmp got ../numbers"),
    ("backup", "$RT export --from got --summary"),
    ("ticket --save", "$RT ticket | cmp - got"),
    ("job run odd -i ../numbers --keep-going -o /dev/null --failed", "grep 2 ../numbers | cmp - got"),
];

#[test]
#[ignore = "slow"]
fn a_command_that_is_ended_while_it_writes_fails_and_leaves_no_temporary_dataset() {
    let lab = lab();
    for (command, _) in &WRITERS[..5] {
        // `None`: the reader closes the pipe.
        row(ENDS.map(|end| (end != KILL).then_some(end)), |end| {
            let cell = Cell::new(&lab, (command, end));
            let mut pager = cell.pipe("pager");
            let mut started = cell.start(&format!("$RT {command} - >pager"), end.unwrap_or(TERM));
            pager.read_exact(&mut [0]).unwrap();
            let code = if let Some(end) = end {
                cell.end(&mut started, end, None)
            } else {
                drop(pager);
                started.ended(LIMIT).code()
            };
            let expected = end.map_or(Some(1), |end| match end {
                End::Signal(signal) => Some(128 + signal.as_raw()),
                End::CtrlC => Some(130),
                End::ClosedTerminal => None,
            });
            assert_eq!(code, expected, "{}: {}", cell.what, cell.output());
        });
        Cell::new(&lab, command).holds("$RT dataset list >list; ! grep put list");
    }
}

/// Runs a script for each writer: `write FILE` starts it, `refused FILE` expects a failure, and `whole` checks `got`.
fn each_writer(lab: &Lab, before: &str, script: &str) {
    row(WRITERS, |(command, whole)| {
        let cell = Cell::new(lab, command);
        let functions = format!(
            "write() {{ $RT {command} $1 || [ $? = 10 ]; }}; whole() {{ {whole}; rm got; }}
            refused() {{ ! $RT {command} $1 2>why && grep -E 'No space|Permission denied' why; }}"
        );
        fs::write(cell.directory.join("script"), format!("{functions}\n{script}")).unwrap();
        cell.holds(&format!("{before} bash -exo pipefail script"));
    });
}

#[test]
#[ignore = "slow"]
fn standard_output_gets_only_the_data_and_links_and_pipes_stay() {
    let script = "ln -s /proc/self/fd/1 alias; write alias >got; [ -L alias ]; whole
        write /dev/stdout | cat >got; whole
        ln -s got link; write link; [ -L link ]; whole
        mkfifo pipe; cat pipe >got & write pipe; [ -p pipe ] || { kill $!; false; }; wait; whole
        refused /dev/fd/3 3>/dev/full";
    each_writer(&lab(), "", script);
}

#[test]
#[ignore = "slow"]
fn a_protected_file_and_one_on_a_full_disk_stay_as_they_are() {
    if !Command::new("unshare").args(["--mount", "true"]).output().is_ok_and(|it| it.status.success()) {
        return skip("no file system can be mounted here");
    }
    // The second disk fills up during the write, unless that is a ticket.
    let script = r#"echo old >raw; chmod a-w raw; refused raw; [ $(<raw) = old ]
        mkdir disk; mount -t tmpfs -o size=4k none disk; echo old >disk/it
        refused disk/it; [ "$(cat disk/*)" = old ]
        mount -o remount,size=8k disk
        if refused disk/it; then [ "$(cat disk/*)" = old ]; else cp disk/* got; whole; fi"#;
    each_writer(&lab(), "unshare --mount setpriv --bounding-set -dac_override --inh-caps -all", script);
    Cell::new(&lab(), "a protected ticket is renewed").holds(
        "$RT ticket --save it; cp it old; chmod 400 it
        setpriv --bounding-set -dac_override --inh-caps -all $RT ticket --rights read --save it; ! cmp it old",
    );
}

#[test]
fn a_file_keeps_its_mode_hard_links_and_acl_and_inherits_none() {
    const ACL: &str = "system.posix_acl_access";
    let lab = lab();
    let cell = Cell::new(&lab, "rights");
    cell.holds("touch listed plain short; seq 99999 >long; chmod 640 plain; ln short a; ln long b");
    // Version 2. The owner and user 7 may read and write, the group and the others nothing.
    let acl = [2, 0x6_0001, !0, 0x6_0002, 7, 0x4, !0, 0x6_0010, !0, 0x20, !0].map(u32::to_le_bytes).concat();
    if setxattr(cell.directory.join("listed"), ACL, &acl, XattrFlags::empty()).is_err() {
        return skip("the temporary directory has no ACLs");
    }
    let write = |files| cell.holds(&format!("for file in {files}; do $RT sort ../numbers -o $file; done"));
    write("listed short long");
    setxattr(&cell.directory, "system.posix_acl_default", &acl, XattrFlags::empty()).unwrap();
    write("plain");
    cell.holds(
        "for file in *; do cmp $file ../numbers; done; [ $(stat -c %a plain) = 640 -a $(ls | wc -l) = 6 ]",
    );
    let acl_of = |file| {
        let mut found = [0; 64];
        getxattr(cell.directory.join(file), ACL, &mut found).ok().map(|length| found[..length].to_vec())
    };
    assert_eq!(["listed", "plain"].map(acl_of), [Some(acl), None]);
}

#[test]
fn a_job_with_failed_records_keeps_its_input() {
    let lab = lab();
    let ways = [("-i in -o twin", "incomplete-*"), ("-i - -o in <in", "incomplete-*")];
    row(ways, |(files, output)| {
        Cell::new(&lab, files).holds(&format!(
            "seq 3 >in; ln in twin; $RT job run odd --keep-going {files} 2>why || [ $? = 10 ]
            seq 3 | cmp - in; seq 1 2 3 | cmp - {output}; [ $(cat failed-*) = 2 ]; grep 'another output and --input' why"
        ));
    });
    Cell::new(&lab, "failed records as the next input").holds(
        "seq 3 >in; $RT job run odd --keep-going -i in -o out --failed in 2>why || [ $? = 10 ]
        [ $(cat in) = 2 ]; seq 3 | cmp - .in.roundtable.previous; grep .in.roundtable.previous why",
    );
    Cell::new(&lab, "the longest name").holds(
        "in=a.$(printf %0249d 0).end; seq 3 >$in; $RT job run odd --keep-going -i $in -o $in || [ $? = 10 ]
        seq 3 | cmp - $in; seq 1 2 3 | cmp - incomplete-*.end; mv $in ${in%.end}; rm failed-*
        $RT job run odd --keep-going -i a.* -o out || [ $? = 10 ]; [ $(cat failed-*) = 2 ]",
    );
    Cell::new(&lab, "a whole output")
        .holds("printf a >in; $RT job run copy --keep-going -i in -o in; echo a | cmp - in");
}
