//! `SELECT`, and what each database has. `|` stands for a line end.

use super::transactions::said;
use roundtable_client::internal::testing::Net;

/// Sends each group of commands over a new connection, and checks the answers.
async fn check(net: &Net, conversations: &[(&str, &str)]) {
    let client = net.client();
    for (commands, expected) in conversations {
        assert_eq!(said(&client, &commands.split(',').collect::<Vec<_>>()).await, *expected, "{commands}");
    }
}

#[tokio::test(start_paused = true)]
async fn commands_on_all_keys_see_one_database() {
    let info = "# Keyspace|db0:keys=1,expires=0,avg_ttl=0|db15:keys=2,expires=1,avg_ttl=0||";
    let conversations = [
        ("set a 0,select 15,set b 1 ex 99,hset c f 1,select 1,set d 1", "+OK|+OK|+OK|:1|+OK|+OK|"),
        ("keys *,dbsize,randomkey,scan 0", "*1|$1|a|:1|$1|a|*2|$1|0|*1|$1|a|"),
        ("select 15,keys *,dbsize,scan 0 type hash", "+OK|*2|$1|b|$1|c|:2|*2|$1|0|*1|$1|c|"),
        ("select 1,randomkey,flushdb,randomkey,keys *", "+OK|$1|d|+OK|$-1|*0|"),
        ("info keyspace", &format!("$77|{info}")),
        ("flushdb,dbsize,select 15,dbsize,reset,dbsize", "+OK|:0|+OK|:2|+RESET|:0|"),
        ("set a 0,flushall,info keyspace", "+OK|+OK|$12|# Keyspace||"),
        ("config get databases", "*2|$9|databases|$2|16|"),
    ];
    check(&Net::new(), &conversations).await;
}

#[tokio::test(start_paused = true)]
async fn keys_move_with_their_time_to_live_and_leave_their_tokens() {
    let fenced = "-FENCED";
    let net = Net::new();
    let conversations = [
        ("set k v ex 99,move k 1,exists k,select 1,ttl k", "+OK|:1|:0|+OK|:99|"),
        ("set k w,move k 1,copy k k db 2,select 2,get k", "+OK|:0|:1|+OK|$1|w|"),
        (
            "move k 0,move k 16",
            "-ERR source and destination objects are the same|-ERR DB index is out of range|",
        ),
        ("select 1,rt.set k v token 2,select 0,rt.set k v token 1", "+OK|+OK|+OK|+OK|"),
    ];
    check(&net, &conversations).await;
    let said = said(&net.client_drawing(2), &["select 1", "flushdb", "rt.set k v token 1"]).await;
    assert!(said.starts_with(&format!("+OK|+OK|{fenced}")), "{said}");
}

#[tokio::test(start_paused = true)]
async fn a_select_in_a_transaction_counts_only_if_that_runs() {
    let client = Net::new().client();
    let selected = async |before: &[&str], inside: &str| {
        said(&client, &[before, &["multi", "select 3", inside, "exec", "client info", "get k"]].concat())
            .await
    };
    let ran = selected(&["set k 0"], "set k 3").await;
    assert!(ran.contains(" db=3 ") && ran.ends_with("|$1|3|"), "{ran}");
    let aborted = selected(&["watch k", "set k 0"], "set k 4").await;
    assert!(
        aborted.contains("|*-1|") && aborted.contains(" db=0 ") && aborted.ends_with("|$1|0|"),
        "{aborted}"
    );
    let failed = selected(&[], "set \"\" 5").await;
    assert!(failed.contains("key is empty") && failed.contains("|-ERR SELECT has failed"), "{failed}");
}
