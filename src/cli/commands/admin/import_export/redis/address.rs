//! The address of a Redis, as its clients write it.

const DEFAULT_PORT: u16 = 6379;

/// `redis://[USER@]HOST[:PORT][/DATABASE]`, or `rediss://` with TLS.
#[derive(Debug, PartialEq, Eq)]
pub(in crate::commands::admin::import_export) struct RedisAddress {
    pub(in crate::commands::admin::import_export) has_tls: bool,
    pub(super) user: Option<String>,
    pub(super) host: String,
    pub(super) port: u16,
    pub(super) database: Option<u32>,
}

impl RedisAddress {
    /// `None`: the text names a file. No error repeats the text, which may have a password.
    pub(in crate::commands::admin::import_export) fn parse(text: &str) -> Result<Option<Self>, String> {
        let Some((scheme, rest)) = text.trim().split_once("://") else { return Ok(None) };
        let has_tls = match &*scheme.to_ascii_lowercase() {
            "redis" | "valkey" => false,
            "rediss" | "valkeys" => true,
            _ => return Ok(None),
        };
        let parsed = if rest.rsplit_once('@').is_some_and(|(user, _)| user.contains(':')) {
            Err("other users can see a password in the address: put it in a file, and give --password-file")
        } else {
            Self::after_scheme(rest, has_tls)
                .ok_or("the address of a Redis is redis://[USER@]HOST[:PORT][/DATABASE]")
        };
        parsed.map(Some).map_err(str::to_owned)
    }

    fn after_scheme(rest: &str, has_tls: bool) -> Option<Self> {
        let (user, rest) = rest.rsplit_once('@').unwrap_or(("", rest));
        let (server, database) = rest.split_once('/').unwrap_or((rest, ""));
        let (host, port) = match server.strip_prefix('[') {
            Some(bracketed) => bracketed.split_once(']')?,
            None => server.split_at(server.find(':').unwrap_or(server.len())),
        };
        Some(Self {
            has_tls,
            user: (!user.is_empty()).then(|| user.to_owned()),
            host: (!host.is_empty() && !host.contains('?')).then(|| host.to_owned())?,
            port: if port.is_empty() { DEFAULT_PORT } else { port.strip_prefix(':')?.parse().ok()? },
            database: if database.is_empty() { None } else { Some(database.parse().ok()?) },
        })
    }
}

#[cfg(test)]
#[test]
fn an_address_is_read_or_refused_without_its_password() {
    for (text, has_tls, user, host, port, database) in [
        ("redis://cache/", false, None, "cache", 6379, None),
        ("VALKEYS://ann@[::1]:7000/3", true, Some("ann".to_owned()), "::1", 7000, Some(3)),
    ] {
        assert_eq!(
            RedisAddress::parse(text),
            Ok(Some(RedisAddress { has_tls, user, host: host.to_owned(), port, database }))
        );
    }
    assert_eq!(RedisAddress::parse("redis.json"), Ok(None));
    for text in [
        "redis://",
        "redis://h:x",
        "redis://h/x",
        "redis://:hunter2@h",
        "rediss://:hunter2@h",
        "redis://h?password=hunter2",
    ] {
        assert!(!RedisAddress::parse(text).unwrap_err().contains("hunter2"));
    }
}
