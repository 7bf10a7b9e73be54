//! The Redis and HTTP ports with a certificate, as `redis-cli` and `curl` see them.

use std::io::Read as _;
use std::net::TcpStream;

use crate::fixtures::lab::{LIMIT, Lab, within};
use crate::fixtures::program::has;

impl Lab {
    /// A lab with the certificates `old` and `new`, and their keys. The files `used` are those of `old`.
    fn with_certificates() -> Option<Self> {
        let lab = ["openssl", "curl", "redis-cli"].into_iter().all(has).then(Self::this_machine)?;
        for (name, key) in [("old", "ec -pkeyopt ec_paramgen_curve:P-256"), ("new", "rsa:2048")] {
            lab.script(0, &format!(
                "openssl req -x509 -newkey {key} -nodes -subj /CN={name} -addext subjectAltName=IP:127.0.0.1,DNS:{name}.example \
                 -days 2 -keyout {name}.key -out {name}.pem"
            ));
        }
        lab.script(0, "cp old.pem used.pem && cp old.key used.key");
        Some(lab)
    }

    /// Starts a node with 64 open files for Redis clients. Returns its Redis port and the link of its page.
    fn up_with_tls(&mut self) -> (String, String) {
        self.up_by_script(
            0,
            "ulimit -n 512",
            "--redis 0 --redis-timeout 1m --http 0 --tls-cert used.pem --tls-key used.key",
        );
        self.ports(0)
    }
}

#[test]
fn both_ports_speak_only_tls_and_take_a_renewed_certificate_but_no_bad_one() {
    let Some(mut lab) = Lab::with_certificates() else { return };
    let (port, page) = lab.up_with_tls();
    let redis = |name: &str| format!("redis-cli -p {port} --tls --cacert {name}.pem");
    let both =
        |name: &str| format!("{} ping && curl -f --noproxy '*' --cacert {name}.pem {page}livez", redis(name));
    lab.script(0, &both("old"));
    lab.script(0, &format!("head -c 1000000 /dev/zero | {} -x set large", redis("old")));
    assert_eq!(lab.script(0, &format!("{} mget{}", redis("old"), " large".repeat(8))).len(), 8_000_008);
    assert!(lab.try_script(0, &format!("redis-cli -p {port} ping")).out.contains("speaks only TLS"));
    let plain = lab.script(0, &format!("curl -i --noproxy '*' {}livez", page.replace("https:", "http:")));
    assert!(plain.starts_with("HTTP/1.1 400") && plain.contains("use https://"), "{plain}");

    lab.script(0, "cp new.pem used.pem");
    lab.says(0, "used.key: the key does not belong to the first certificate");
    lab.script(0, &both("old"));
    lab.script(0, "cp new.key used.key");
    within(LIMIT, "the new certificate", || (lab.try_script(0, &both("new")).code == Some(0)).then_some(()));
}

#[test]
fn a_certificate_lends_its_names_and_its_expiry_is_told() {
    let Some(mut lab) = Lab::with_certificates() else { return };
    let (_, page) = lab.up_with_tls();
    let curl = |arguments: String| lab.script(0, &format!("curl --noproxy '*' --cacert old.pem {arguments}"));
    for (host, refusal) in [("old.example", "needs the token"), ("new.example", "--http-host")] {
        assert!(curl(format!("-H 'Host: {host}' {page}v1/kv")).contains(refusal), "{host}");
    }
    let metrics = curl(format!("{page}metrics"));
    let expiry = metrics
        .lines()
        .find_map(|line| line.strip_prefix("roundtable_certificate_expiry_timestamp_seconds "));
    let left =
        expiry.unwrap().parse::<u64>().unwrap() - lab.script(0, "date +%s").trim().parse::<u64>().unwrap();
    assert!((47 * 3600..=48 * 3600).contains(&left), "{left}");
    lab.says(0, "the certificate of the ports expires");
    let doctor = lab.try_script(0, "\"$0\" doctor --no-mdns --tls-cert old.pem");
    assert!(doctor.out.contains("note     tls      the certificate expires in "), "{doctor:?}");
}

#[test]
fn an_import_speaks_tls_only_to_a_server_that_it_trusts() {
    let Some(mut lab) = Lab::with_certificates() else { return };
    let (port, _) = lab.up_with_tls();
    lab.put(0, "key", "value");
    for (host, flags, said) in [
        ("127.0.0.1", "--cacert old.pem", "kept 1 key"),
        ("127.0.0.1", "--cacert new.pem", "no TLS: invalid peer certificate"),
        ("localhost", "--cacert old.pem", "no TLS: invalid peer certificate"),
        ("127.0.0.1", "", "--cacert"),
    ] {
        let ran =
            lab.try_script(0, &format!("\"$0\" import --if-absent rediss://{host}:{port} {flags} 2>&1"));
        assert!(ran.out.contains(said), "{host} {flags}: {ran:?}");
    }
}

#[test]
fn handshakes_count_as_connections_and_have_a_time_limit() {
    let Some(mut lab) = Lab::with_certificates() else { return };
    let (port, _) = lab.up_with_tls();
    let silent: Vec<_> = (0..=64).map(|_| TcpStream::connect(format!("127.0.0.1:{port}")).unwrap()).collect();
    lab.says(0, "too many clients at the redis port");
    for mut stream in silent {
        stream.set_read_timeout(Some(LIMIT)).unwrap();
        assert_eq!(stream.read_to_end(&mut Vec::new()).unwrap(), 0);
    }
    assert_eq!(lab.script(0, &format!("redis-cli -p {port} --tls --cacert old.pem ping")), "PONG\n");
}

#[test]
fn a_bad_certificate_is_refused_with_its_cause() {
    let Some(lab) = Lab::with_certificates() else { return };
    lab.script(0, "openssl x509 -in old.pem -signkey old.key -days 0 -out expired.pem && sleep 1");
    lab.script(
        0,
        "openssl pkey -in old.key -aes128 -passout pass:word -out locked.key && head -n 4 old.pem >half.pem",
    );
    for (options, cause) in [
        ("old.pem", "needs both"),
        ("absent.pem --tls-key old.key", "absent.pem: cannot read"),
        ("old.key --tls-key old.pem", "old.key: it has no certificate"),
        ("half.pem --tls-key old.key", "incomplete"),
        ("expired.pem --tls-key old.key", "has expired"),
        ("old.pem --tls-key locked.key", "passphrase"),
        ("old.pem --tls-key new.key", "does not belong"),
    ] {
        let said = lab.try_script(0, &format!("\"$0\" serve --redis 0 --tls-cert {options}"));
        assert!(said.code == Some(2) && said.err.contains(cause), "{options}: {said:?}");
    }
}
