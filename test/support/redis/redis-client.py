"""Exercises redis-py against the standalone listener and the Redis Cluster listener."""
import sys

import redis

plain, slots = (int(port) for port in sys.argv[1:])
for client in (redis.Redis(port=plain), redis.RedisCluster(host="127.0.0.1", port=slots)):
    for number in range(20):
        assert client.set(f"py:{number}", number, ex=100)
        assert client.incr(f"py:{number}") == number + 1
    assert len(set(client.scan_iter("py:*"))) == 20
    assert client.pipeline().hset("py", "a", 1).hgetall("py").delete("py").execute() == [1, {b"a": b"1"}, 1]
    with client.lock("py-lock", timeout=50) as lock:
        assert not client.lock("py-lock").acquire(blocking=False)
        assert lock.extend(50) and client.ttl("py-lock") > 50
        assert lock.reacquire() and client.ttl("py-lock") <= 50
    assert not client.exists("py-lock")
