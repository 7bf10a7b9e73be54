//! How the options of `service install` amend those that the service has. Pure.

/// A typed option, and a saved one that can't stand beside it.
const REPLACES: [(&str, &str); 7] = [
    ("lan", "listen"),
    ("listen", "lan"),
    ("listen", "port"),
    ("open", "secret-file"),
    ("secret-file", "open"),
    ("in-memory", "data-dir"),
    ("data-dir", "in-memory"),
];
/// The options that say where a node listens. Without any, it listens as at its last start.
const OF_REACH: [&str; 4] = ["lan", "listen", "announce", "join"];

/// The name in `--name` or `--name=value`.
pub(super) fn name(word: &str) -> &str {
    let word = word.trim_start_matches('-');
    word.split_once('=').map_or(word, |(name, _)| name)
}

/// The saved options that stay, given the names of the typed ones and of those to take back.
pub(super) fn kept(saved: &[String], typed: &[&str], unset: &[&str]) -> Result<Vec<String>, String> {
    if let Some(option) = unset.iter().find(|option| typed.contains(option)) {
        return Err(format!(
            "--{option} is both given and unset. Leave one out, and check whether a variable gives it."
        ));
    }
    let goes = |option: &str| {
        unset.contains(&option)
            || typed.iter().any(|typed| *typed == option || REPLACES.contains(&(typed, option)))
    };
    let kept: Vec<String> = saved.iter().filter(|word| !goes(name(word))).cloned().collect();
    let mut left = kept.iter().map(|word| name(word)).chain(typed.iter().copied());
    if unset.iter().any(|it| OF_REACH.contains(it)) && !left.any(|it| OF_REACH.contains(&it)) {
        return Err(
            "the node would keep listening as before. Also give --lan, or --listen 127.0.0.1.".to_owned()
        );
    }
    Ok(kept)
}

#[cfg(test)]
#[test]
fn options_stay_unless_they_are_named() {
    let saved = ["--name=a=b", "--http-host=x", "--http-host=y", "--lan", "--port=1"].map(String::from);
    let kept = |typed, unset| kept(&saved, typed, unset).map(|words| words.join(" "));
    assert_eq!(kept(&["http"], &["redis"]), Ok(saved.join(" ")));
    assert_eq!(kept(&["http-host"], &["name"]).unwrap(), "--lan --port=1");
    assert_eq!(kept(&["listen"], &["http-host"]).unwrap(), "--name=a=b");
    assert!(kept(&["name"], &["name"]).unwrap_err().contains("both"));
    assert!(kept(&[], &["lan"]).unwrap_err().contains("--listen 127.0.0.1"));
}
