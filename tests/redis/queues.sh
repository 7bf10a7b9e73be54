#!/usr/bin/env bash
# Job queues, unchanged: the manual's example with RQ, Celery, Dramatiq, Huey and Sidekiq. Needs Debian's `ruby-sidekiq`.
#   cargo build --features lua && tests/redis/queues.sh
. "$(dirname "$0")/swarm.sh"

python_with queues redis==5.2.1 rq==2.6.0 celery==5.5.3 dramatiq==1.18.0 huey==2.5.3
# shellcheck disable=SC2016 # The backticks are Markdown's.
sed -n '/^```python/,/^```$/{/^```/d;p}' src/docs/queues.md | sed "s/Redis()/Redis(port=$PORT)/" | "$PYTHON" - >/dev/null
echo "RQ: passed"

cd "$WORK" || exit
cat >tasks.py <<END
import celery, dramatiq, huey, redis
from dramatiq.brokers.redis import RedisBroker

url = "redis://127.0.0.1:$PORT/1"
done = redis.Redis(port=$OTHER)
app = celery.Celery(broker=url)
dramatiq.set_broker(RedisBroker(url=url))
crew = huey.RedisHuey(url=url)


def note(library, number):
    done.sadd(library, number)


by_celery, by_dramatiq, by_huey = app.task(note), dramatiq.actor(note), crew.task()(note)
END
for worker in "celery -q -A tasks worker -P threads -c 4" "dramatiq tasks -p 1 -t 4" "huey.bin.huey_consumer tasks.crew -w 4 -q"; do
    # shellcheck disable=SC2086 # Its words are arguments.
    "$PYTHON" -m $worker >>workers.log 2>&1 &
    pids+=($!)
done
cat >jobs.rb <<END
require "sidekiq"

Sidekiq.configure_client { |config| config.redis = { url: "redis://127.0.0.1:$OTHER/0" } }
Sidekiq.configure_server { |config| config.redis = { url: "redis://127.0.0.1:$PORT/0" } }

class Note
  include Sidekiq::Job

  def perform(number) = Sidekiq.redis { |redis| redis.sadd("Sidekiq", number) }
end
END
sidekiq -r ./jobs.rb -q urgent -q default >>workers.log 2>&1 &
pids+=($!)
ruby -W0 -r ./jobs.rb -e '100.times { |number| number.even? ? Note.perform_async(number) : Note.perform_in(0.1, number) }'

"$PYTHON" - <<'END' || { tail -n 20 workers.log && exit 1; }
import time

from tasks import by_celery, by_dramatiq, by_huey, done

for number in range(100):
    by_celery.delay("Celery", number)
    by_dramatiq.send("Dramatiq", number)
    by_huey("Huey", number)
deadline = time.monotonic() + 60
for library in ("Celery", "Dramatiq", "Huey", "Sidekiq"):
    while done.scard(library) < 100:
        assert time.monotonic() < deadline, f"{library} ran {done.scard(library)} of 100 jobs"
        time.sleep(0.1)
    print(f"{library}: passed")
END
