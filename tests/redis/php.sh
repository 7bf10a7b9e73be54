#!/usr/bin/env bash
# Laravel's cache, locks and rate limits, with phpredis and with Predis: each through two nodes.
# The versions are those of the system; Debian 12 has Laravel 8.83.26.
#   apt-get install php-cli php-redis php-predis php-illuminate-cache php-illuminate-redis
#   cargo build --features lua && tests/redis/php.sh
. "$(dirname "$0")/swarm.sh"

php -d zend.assertions=1 -- "$PORT" "$OTHER" <<'END'
<?php
require "Illuminate/Cache/autoload.php";
require "Illuminate/Redis/autoload.php";
require_once "Predis/Autoloader.php";
Predis\Autoloader::register();

use Illuminate\Cache\{RedisStore, Repository};
use Illuminate\Redis\Limiters\DurationLimiter;
use Illuminate\Redis\RedisManager;

foreach (["phpredis", "predis"] as $client) {
    // Laravel's cache uses database 1.
    $redis = new RedisManager(null, $client, [
        "one" => ["host" => "127.0.0.1", "port" => (int) $argv[1], "database" => 1],
        "two" => ["host" => "127.0.0.1", "port" => (int) $argv[2], "database" => 1],
    ]);
    $one = new Repository(new RedisStore($redis, $client, "one"));
    $two = new Repository(new RedisStore($redis, $client, "two"));

    assert($two->get("key") === null);
    assert($one->put("key", "value", 100) && $two->get("key") === "value");
    assert($one->add("added", "first", 100) && !$two->add("added", "second", 100));
    assert($two->get("added") === "first");

    [$lock, $other] = [$one->lock("lock", 10), $two->lock("lock", 10)];
    assert($lock->get() && !$other->get() && !$other->release());
    assert($lock->release() && $other->get() && $other->release());

    $hit = fn ($node) => (new DurationLimiter($redis->connection($node), "$client:limit", 2, 100))->acquire();
    assert(array_map($hit, ["one", "two", "one", "two"]) === [true, true, false, false]);
    echo "Laravel with $client: passed\n";
}
END
