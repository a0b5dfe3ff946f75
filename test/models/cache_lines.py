#!/usr/bin/env python3
"""Plays the protocol of the cache (node/docs/design/cache.md) through all states that a small system can come to: one key, its row in a shard, a few caches with
sessions and backups, and clients that write.

npm run test:release -- models   all runs, then the protocol with each of the mistakes below, which have to be found
    -- --list                    the names of runs and mistakes
    -- --run NAME                one run
    -- --mistake NAME            the way to what a mistake breaks, step by step
    -- --long                    larger runs, two minutes

The shard is atomic: all that changes it are entries of its log. What others send may be late, and much of it in another order:
- commands of a session come in order and once, for they have a lane; late, or never if the session ends first;
- grants, recalls and answers to flushes come in any order, for a new leader or connection may lie between them;
- records for backups and their confirmations do too;
- recalls may be told again after the line was given back. Only runs with `repeats` have that.

A *value* is the list of all writes that made it, oldest first, so a single look at it finds what was lost, doubled or put in another order. Hits cost nothing
and are told to nobody: so in each state every hit is taken that is possible, and the newest value that anybody can have seen is remembered.

Shard reads, releases, evictions of the key and load leases each have a subclass of the model, and runs of their own.

Not played: several keys, limits, values that expire, and a write that comes to its cache twice, over two connections. The simulator has all of that."""
import gc
import sys
import time
from array import array
from typing import NamedTuple

TO_S, TO_I = 1, 2  # what a recall wants of a holder


class Cache(NamedTuple):
    """One process, its cache, and what it keeps for others as their backup."""
    session: int = 0  # 0: the process is down, or has no session yet
    sure: bool = False  # by its own clock the session cannot have ended
    line: str = 'I'  # I, S, or X: exclusive, shown as E while the row has the value and as M while it has not
    grant: int = 0
    value: tuple = ()
    flushed: int = 0  # so many writes of the value are known to be in the row
    doubled: int = 0  # so many are known to be in the backup's memory too
    backup: int = 0  # whose confirmations count; 0: nobody's
    asked: str = ''  # S or X: asked for and not granted yet
    recall: tuple = (0, 0)  # the greatest recall heard: (grant, what is wanted)
    flushing: bool = False
    kept: tuple = ()  # as backup: (owner, value), the newest of each owner
    sealed: tuple = ()  # as backup: owners whose end it knows
    closing: bool = False  # it serves nothing any more


class Row(NamedTuple):
    """The line in the shard's replicated tables."""
    value: tuple = ()
    holders: tuple = ()  # (session, grant)
    exclusive: bool = False
    backup: int = 0  # of the exclusive holder
    orphan: bool = False  # the exclusive holder's session has ended, its backup is asked
    waiting: tuple = ()  # (session, S | E | X | W, backup); E: X if nobody else has it, else S; W: a write through the log, by client -session - 1
    swept: tuple = ()  # sessions of which the shard knows that they are over
    saved: int = 0  # the backup of a living owner has written so many writes down: a record without them is older
    evictable: bool = False  # the mark that was stored with the value
    lease: int = 0  # the loader that holds the load lease; 0: none


class Link(NamedTuple):
    """What is under way between a session and the shard."""
    up: tuple = ()  # commands, in order
    grant: tuple = ()  # (grant, S | X, value, backup)
    flushed: tuple = ()  # (grant, length, backup)
    recalls: tuple = ()


class Client(NamedTuple):
    """Numbers its writes 1, 2, ...; sends each to one cache, and the next when it knows the outcome of the last, or that nobody will."""
    started: int = 0
    ended: int = 0
    cache: int = 0  # session of the cache that has its write; 0: none
    done: bool = False  # that cache has done it, and tells so once it is safe


class Left(NamedTuple):
    """What may still happen to the system."""
    failures: int
    restarts: int
    reads: int
    evictions: int
    changes: int  # of a backup that is alive: its owner cannot reach it
    saves: int  # by a backup that does not hear its owner


class State(NamedTuple):
    caches: tuple
    row: Row
    links: tuple  # by session - 1
    clients: tuple
    records: tuple  # on their way to backups: (owner, backup, value)
    confirmed: tuple  # on their way back: (owner, backup, length)
    over: tuple  # sessions that have ended in group c
    born: tuple  # process of each session
    seen: tuple  # the newest value that was acknowledged or may have been read
    left: Left
    well: bool = True  # everything that was seen has been in the row since the last failure
    extra: tuple = ()  # the state that a subclass of the model adds


class Run(NamedTuple):
    """Bounds of one run."""
    nodes: int = 2  # caches that may be backups and take writes of clients
    near: int = 0  # caches inside programs: they read, and are no backups
    writes: tuple = (1, 1)  # of each client
    logged: int = 0  # so many of the clients, the last ones, write through the log (durability quorum)
    backups: bool = True  # False: every write is acknowledged by a flush
    together: bool = False  # True: the next failure may come before the last one is overcome; then a reported loss is allowed
    failures: int = 1
    restarts: int = 0
    reads: int = 1
    evictions: int = 1
    changes: int = 0
    saves: int = 0
    repeats: bool = False  # recalls come again and again, and after the line was given back
    model: type = None  # a subclass of the model


NOTHING = {'line': 'I', 'grant': 0, 'value': (), 'flushed': 0, 'doubled': 0, 'backup': 0, 'recall': (0, 0), 'flushing': False}


class Violation(Exception):
    pass


def with_(items, index, item):
    return items[:index] + (item,) + items[index + 1:]


def extends(value, earlier):
    return value[:len(earlier)] == earlier


class Model:
    EXTRA = ()

    def __init__(self, run, mistake=''):
        self.run, self.mistake = run, mistake

    def start(self):
        run = self.run
        n = run.nodes + run.near
        left = Left(run.failures, run.restarts, run.reads, run.evictions, run.changes, run.saves)
        return State(tuple(Cache(i + 1, True) for i in range(n)), Row(), (Link(),) * (n + run.restarts),
                     (Client(),) * len(run.writes), (), (), (), tuple(range(n)), (), left, extra=self.EXTRA)

    # ---- small questions

    def safe(self, cache):
        """So many writes of its value survive the loss of this process: only these are answered, to writers and readers."""
        if self.mistake == 'ack-early':
            return len(cache.value)
        return max(cache.flushed, cache.doubled)

    def is_serving(self, cache):
        return cache.sure and not cache.closing

    def backup_for(self, s, i, but=0):
        """Another node that is up, as far as the cache can tell."""
        if not self.run.backups:
            return 0
        for step in range(1, self.run.nodes + 1):
            j = (i + step) % self.run.nodes
            if j != i and s.caches[j].session not in (0, but):
                return s.caches[j].session
        return 0

    # ---- the shard: what the entries of its log do

    def serve(self, s):
        """Grants to those who wait, in order, until somebody has to give something first."""
        row, links, clients = s.row, s.links, s.clients
        while row.waiting and not row.orphan:
            session, kind, backup = row.waiting[0]
            others = tuple(h for h in row.holders if h[0] != session)
            is_read = kind in ('E', 'S', 'lease')
            if others and (not is_read or row.exclusive):
                for holder, grant in others:
                    recall = (grant, TO_S if is_read else TO_I)
                    link = links[holder - 1]
                    if recall not in link.recalls:
                        links = with_(links, holder - 1, link._replace(recalls=tuple(sorted(link.recalls + (recall,)))))
                if self.mistake != 'grant-early':
                    break
            row = row._replace(waiting=row.waiting[1:])
            if session == 0:  # A subclass's request.
                return self.serve(self.execute(s._replace(row=row, links=links, clients=clients), kind, backup))
            if kind == 'W':
                k = -session - 1
                client = clients[k]
                row = self.store(row, self.written(row.value, (k, client.started)), 'log')
                clients = with_(clients, k, client._replace(ended=client.started))
                continue
            # A leased key is write-through, because the shard could not see an owner delete an absent key.
            can_own = not row.lease or self.mistake == 'lease-then-owner'
            if kind == 'X' and not can_own:
                return self.serve(self.forward(s._replace(row=row, links=links, clients=clients), session))
            grant = self.next_grant(row, s.caches, links)
            exclusive = kind == 'X' or (kind == 'E' and not others and can_own)
            row = row._replace(holders=tuple(sorted(others + ((session, grant),))), exclusive=exclusive,
                               backup=backup if exclusive else 0, saved=0)
            reply = (grant, 'X' if exclusive else 'S', row.value, row.backup)
            links = with_(links, session - 1, links[session - 1]._replace(grant=reply))
        return s._replace(row=row, links=links, clients=clients)

    def enqueue(self, s, kind, argument=0):
        """Queues a request that belongs to no cache. The subclass's `execute` runs it after the recalls."""
        return self.serve(s._replace(row=s.row._replace(waiting=s.row.waiting + ((0, kind, argument),))))

    def store(self, row, value, source):
        return row._replace(value=value)

    def next_grant(self, row, caches, links):
        """Stands for the log index: above all that are held or on their way. So a run may grant without end in finitely many states."""
        return 1 + max(0, 0, *(g for _, g in row.holders), *(max(c.grant, c.recall[0]) for c in caches),
                       *(max(link.grant[:1] + tuple(g for g, _ in link.recalls) + tuple(c[1] for c in link.up if c[0] == 'give'),
                             default=0) for link in links))

    def written(self, value, write):
        if write in value:
            raise Violation(f'write {write} is done twice')
        return value + (write,)

    def apply(self, s, session, command):
        row = s.row
        word, *rest = command
        if word == 'ask':
            kind, backup = rest
            return self.serve(s._replace(row=row._replace(waiting=row.waiting + ((session, kind, backup),))))
        if word == 'give':  # Keeping S, I, or X: then it is a flush, and answered.
            grant, keep, value, backup = rest
            mine = [h for h in row.holders if h[0] == session and (h[1] == grant or self.mistake == 'grant-unnamed')]
            if not mine or row.orphan:
                return s  # It was about an earlier grant.
            if value is not None and (len(value) > row.saved or self.mistake == 'older-after-save'):
                row = self.store(row, value, 'owner')
            if keep == 'X':
                link = s.links[session - 1]._replace(flushed=(grant, len(value or ()), backup))
                return s._replace(row=row._replace(backup=backup), links=with_(s.links, session - 1, link))
            holders = row.holders if keep == 'S' else tuple(h for h in row.holders if h != mine[0])
            return self.serve(s._replace(row=row._replace(holders=holders, exclusive=False, backup=0, saved=0)))
        if word == 'inherit':  # The backup answers for the owner that is gone. It may know of that before the shard does.
            owner, value = rest
            if row.backup != session or not any(h[0] == owner for h in row.holders):
                return s
            if value is not None and (len(value) > len(row.value) or self.mistake == 'old-record-written'):
                row = self.store(row, value, 'backup')
            return self.serve(s._replace(row=self.freed(row)))
        if word == 'save':  # The backup writes down what it has of an owner that it does not hear. The line stays with that one.
            owner, value = rest
            if row.backup == session and any(h[0] == owner for h in row.holders) and len(value) > len(row.value):
                row = self.store(row, value, 'backup')._replace(saved=len(value))
            return s._replace(row=row)
        raise AssertionError(word)

    def freed(self, row):
        return row._replace(holders=(), exclusive=False, backup=0, orphan=False, saved=0)

    def sweep(self, s, session):
        """The shard hears that a session is over: it waits for nothing and holds nothing, but what it held exclusively goes to its backup."""
        row = s.row
        row = row._replace(swept=tuple(sorted(row.swept + (session,))), waiting=tuple(w for w in row.waiting if w[0] != session))
        s = s._replace(links=with_(s.links, session - 1, Link()))
        if any(h[0] == session for h in row.holders):
            if row.exclusive:
                row = row._replace(orphan=True)
            else:
                row = row._replace(holders=tuple(h for h in row.holders if h[0] != session))
        if row.orphan and self.mistake == 'orphan-freed':
            row = self.freed(row)
        if row.orphan and (row.backup == 0 or row.backup in row.swept):
            # Owner and backup are both gone: it opens as of its last flush. With a backup that was named, a possible loss is reported.
            if not extends(row.value, s.seen):
                if not self.run.together or row.backup == 0:
                    raise Violation(f'{s.seen} was acknowledged or read, the line opens with {row.value}')
                s = s._replace(seen=row.value)
            row = self.freed(row)
        return self.serve(s._replace(row=row))

    # ---- everything that can happen next: (what, does the system do it by itself, state)

    def steps(self, s):
        yield from self.client_steps(s)
        for i, cache in enumerate(s.caches):
            if cache.session:
                yield from self.cache_steps(s, i, cache)
                yield from self.backup_steps(s, i, cache)
        yield from self.shard_steps(s)
        yield from self.failure_steps(s)

    def client_steps(self, s):
        run = self.run
        for k, client in enumerate(s.clients):
            is_logged = k >= len(run.writes) - run.logged
            if client.ended < client.started:
                if not client.cache and not is_logged:
                    yield f'client {k} gives up write {client.started}', True, s._replace(clients=with_(s.clients, k, client._replace(ended=client.started)))
                continue
            if client.started == run.writes[k]:
                continue
            number = client.started + 1
            if is_logged:  # Exactly once by its lane.
                t = s._replace(clients=with_(s.clients, k, client._replace(started=number)),
                               row=s.row._replace(waiting=s.row.waiting + ((-k - 1, 'W', 0),)))
                yield f'client {k} writes {number} through the log', False, self.serve(t)
                continue
            homes = [(k + step) % run.nodes for step in range(run.nodes)]
            home = next((i for i in homes if s.caches[i].session), None)
            if home is not None:
                sent = Client(number, client.ended, s.caches[home].session)
                yield f'client {k} sends write {number} to {home}', False, s._replace(clients=with_(s.clients, k, sent))

    def cache_steps(self, s, i, cache):
        link = s.links[cache.session - 1]

        def to(changed, command=None, **more):
            t = s._replace(caches=with_(s.caches, i, changed), **more)
            if command:
                t = t._replace(links=with_(t.links, cache.session - 1, link._replace(up=link.up + (command,))))
            return t

        def heard(changed, **fields):
            return s._replace(caches=with_(s.caches, i, changed), links=with_(s.links, cache.session - 1, link._replace(**fields)))

        safe = self.safe(cache)
        requests = [(k, client) for k, client in enumerate(s.clients) if client.cache == cache.session]
        news = [(k, client) for k, client in requests if not client.done]
        is_near = i >= self.run.nodes

        # A write needs the line exclusively, a read any copy. One request at a time.
        if self.is_serving(cache) and not cache.asked:
            if news and cache.line != 'X':
                yield f'{i} asks to own', True, to(cache._replace(asked='X'), ('ask', 'X', self.backup_for(s, i)))
            if cache.line == 'I' and s.left.reads:
                yield f'{i} asks to read', False, to(cache._replace(asked='S'), ('ask', 'S' if is_near else 'E', 0),
                                                     left=s.left._replace(reads=s.left.reads - 1))
        # Write: into its own memory, and a record of the whole line to the backup.
        if self.is_serving(cache) and cache.line == 'X':
            for k, client in news:
                value = self.written(cache.value, (k, client.started))
                records = s.records
                if cache.backup:
                    records = tuple(sorted(records + ((cache.session, cache.backup, value),)))
                clients = with_(s.clients, k, client._replace(done=True))
                # The first write of a line without a backup names one, by a flush without a value.
                is_unnamed = not cache.backup and not cache.flushing and len(cache.value) == cache.flushed
                backup = self.backup_for(s, i) if is_unnamed else 0
                naming = ('give', cache.grant, 'X', None, backup) if backup else None
                changed = cache._replace(value=value, flushing=cache.flushing or bool(backup))
                yield f'{i} does write {client.started} of client {k}', True, to(changed, naming, records=records, clients=clients)
        # Tell a write once it is safe. That backups refuse what they could not answer for makes this right without a look at the clock. Only where owner and
        # backup fail together, a writer may be told of what others have seen to be lost: that is left out here.
        if cache.sure or not self.run.together:
            for k, client in requests:
                write = (k, client.started)
                if client.done and write in cache.value[:safe]:
                    value = cache.value[:cache.value.index(write) + 1]
                    if not extends(value, s.seen) and not extends(s.seen, value):
                        raise Violation(f'{i} acknowledges write {client.started} of client {k} in {value}, but {s.seen} was seen')
                    told = Client(client.started, client.started)
                    yield (f'{i} tells client {k} that write {client.started} is done', True,
                           s._replace(clients=with_(s.clients, k, told), seen=max(value, s.seen, key=len)))
        # Flush: within a second. It also names another backup when the present one is gone or out of reach.
        if cache.line == 'X' and len(cache.value) > cache.flushed and not cache.flushing:
            up = {c.session for c in s.caches}
            if cache.backup in up:
                yield f'{i} flushes', True, to(cache._replace(flushing=True), ('give', cache.grant, 'X', cache.value, cache.backup))
            if cache.backup not in up or s.left.changes:
                backup = self.backup_for(s, i, cache.backup)
                left = s.left if cache.backup not in up else s.left._replace(changes=s.left.changes - 1)
                # Until that is in the row, nobody's confirmation counts.
                until = cache.backup if self.mistake == 'old-backup-counts' else 0
                yield f'{i} flushes and names backup {backup}', True, to(cache._replace(flushing=True, backup=until),
                                                                   ('give', cache.grant, 'X', cache.value, backup), left=left)
        # Give: to whoever recalls it, or to make room. Everything in it is safe first and told, and what waited for the line is done first.
        ready = safe == len(cache.value) and len(news) == len(requests) and not (cache.line == 'X' and cache.sure and requests)
        if cache.line != 'I' and ready:
            dirty = cache.value if len(cache.value) > cache.flushed and self.mistake != 'give-unflushed' else None
            gone = cache._replace(**NOTHING)
            grant, want = cache.recall
            if grant == cache.grant and want == TO_I:
                yield f'{i} gives the line', True, to(gone, ('give', cache.grant, 'I', dirty, 0))
            elif grant == cache.grant and cache.line == 'X':
                shared = cache._replace(line='S', flushed=len(cache.value), doubled=0, backup=0, flushing=False)
                yield f'{i} gives the line and keeps a copy', True, to(shared, ('give', cache.grant, 'S', dirty, 0))
            elif not cache.asked and not requests and s.left.evictions:
                yield f'{i} evicts', False, to(gone, ('give', cache.grant, 'I', dirty, 0), left=s.left._replace(evictions=s.left.evictions - 1))
        # What comes from the shard.
        if link.grant:
            grant, line, value, backup = link.grant
            got = cache._replace(line=line, grant=grant, value=value, flushed=len(value), doubled=0, backup=backup, asked='', flushing=False)
            yield f'{i} hears grant {grant}', True, heard(got, grant=())
        if link.flushed:
            grant, length, backup = link.flushed
            got, records = cache, s.records
            if grant == cache.grant and cache.line == 'X':
                got = cache._replace(flushed=length or cache.flushed, backup=backup, flushing=False)
                if not length:
                    records = tuple(sorted(records + ((cache.session, backup, cache.value),)))
            yield f'{i} hears that it is flushed', True, heard(got, flushed=())._replace(records=records)
        for recall in link.recalls:
            # About a grant that is still on its way: remembered. About one that was given back: no matter.
            got = cache._replace(recall=max(cache.recall, recall)) if cache.asked or recall[0] == cache.grant else cache
            if self.mistake == 'early-recall-ignored' and recall[0] != cache.grant:
                got = cache
            # With `repeats` it is told again and again until the shard has the line back, and may come once more after that.
            again = self.run.repeats and (cache.session, recall[0]) in s.row.holders
            yield f'{i} hears recall {recall}', True, heard(got, recalls=tuple(r for r in link.recalls if again or r != recall))
        for message in s.confirmed:
            owner, backup, length = message
            if owner == cache.session:
                counts = cache.line == 'X' and backup == cache.backup
                got = cache._replace(doubled=max(cache.doubled, length)) if counts else cache
                yield f'{i} hears that its backup has it', True, to(got, confirmed=tuple(m for m in s.confirmed if m != message))

    def backup_steps(self, s, i, cache):
        for record in s.records:
            owner, backup, value = record
            if s.born[backup - 1] != i:
                continue
            rest = tuple(r for r in s.records if r != record)
            # It refuses what is meant for a former life of this process, what comes from owners that it knows to be over, and everything
            # while it is not sure of its own session: the shard may have ceased to count on it.
            if ((backup != cache.session and self.mistake != 'former-life') or (owner in cache.sealed and self.mistake != 'no-seal')
                    or (not cache.sure and self.mistake != 'backup-unsure')):
                yield f'{i} refuses a record of session {owner}', True, s._replace(records=rest)
                continue
            before = next((v for o, v in cache.kept if o == owner), ())
            newest = value if len(value) > len(before) or self.mistake == 'last-record-wins' else before
            kept = tuple(sorted([k for k in cache.kept if k[0] != owner] + [(owner, newest)]))
            yield f'{i} keeps a record of session {owner}', True, s._replace(
                records=rest, caches=with_(s.caches, i, cache._replace(kept=kept)),
                confirmed=tuple(sorted({*s.confirmed, (owner, backup, len(value))})))
        if s.left.saves:
            for owner, value in cache.kept:
                link = s.links[cache.session - 1]
                yield f'{i} does not hear session {owner} and writes down what it has', False, s._replace(
                    left=s.left._replace(saves=s.left.saves - 1),
                    links=with_(s.links, cache.session - 1, link._replace(up=link.up + (('save', owner, value),))))
        # The owner's session is over: its backup answers for it, by itself or because the shard asks. It does so only once its own replica of
        # group c knows the end, and takes no more from that session from then on.
        row = s.row
        if row.backup == cache.session and row.holders[0][0] in s.over:
            owner = row.holders[0][0]
            link = s.links[cache.session - 1]
            if not any(c[0] == 'inherit' for c in link.up):
                value = next((v for o, v in cache.kept if o == owner), None)
                t = s._replace(caches=with_(s.caches, i, cache._replace(sealed=tuple(sorted({*cache.sealed, owner})))))
                command = ('inherit', owner, value)
                yield f'{i} answers as backup', True, t._replace(links=with_(t.links, cache.session - 1, link._replace(up=link.up + (command,))))

    def shard_steps(self, s):
        for n, link in enumerate(s.links):
            session = n + 1
            if link.up:
                t = s._replace(links=with_(s.links, n, link._replace(up=link.up[1:])))
                if session not in s.row.swept:  # Else it is refused: the session has ended.
                    t = self.apply(t, session, link.up[0])
                yield f'the shard applies {link.up[0]} of session {session}', True, t
            if session in s.over and session not in s.row.swept:
                yield f'the shard sweeps session {session}', True, self.sweep(s, session)

    def failure_steps(self, s):
        for i, cache in enumerate(s.caches):
            session = cache.session
            if not session:
                if s.left.restarts:
                    t = s._replace(born=s.born + (i,), left=s.left._replace(restarts=s.left.restarts - 1))
                    yield f'{i} starts again', False, t._replace(caches=with_(s.caches, i, Cache(len(t.born), True)))
                continue
            if s.left.failures and (self.run.together or s.well):
                t = s._replace(well=False, left=s.left._replace(failures=s.left.failures - 1))
                yield f'{i} crashes', False, self.gone(t, i)
                if cache.sure:
                    yield f'{i} is paused, or cut off', False, t._replace(caches=with_(s.caches, i, cache._replace(sure=False)))
            if self.mistake == 'killed-at-once' and session not in s.over:
                yield f'session {session} is killed', False, s._replace(over=tuple(sorted(s.over + (session,))))
            if not cache.sure:
                if session not in s.over:
                    kept = cache._replace(sure=True)
                    if self.mistake == 'unsure-drops' and cache.line != 'I':
                        t = self.dropped(s, i, kept)
                    else:
                        t = s._replace(caches=with_(s.caches, i, kept))
                    yield f'{i} is sure again', True, t
                    yield f'session {session} ends, {i} does not know', False, s._replace(over=tuple(sorted(s.over + (session,))))
                else:
                    yield f'{i} learns that its session is over', True, self.gone(s, i)

    def dropped(self, s, i, cache):
        """As held locks are treated: let go of when the session may have ended, and released when it lives."""
        link = s.links[cache.session - 1]
        link = link._replace(up=link.up + (('give', cache.grant, 'I', None, 0),))
        cache = cache._replace(**NOTHING)
        return s._replace(caches=with_(s.caches, i, cache), links=with_(s.links, cache.session - 1, link))

    def gone(self, s, i):
        """The process, or its session, is gone: its memory, what was on its way to it, the requests that it had. What it sent is not."""
        session = s.caches[i].session
        clients = tuple(c._replace(cache=0, done=False) if c.cache == session else c for c in s.clients)
        return s._replace(caches=with_(s.caches, i, Cache()), clients=clients, over=tuple(sorted({*s.over, session})),
                          links=with_(s.links, session - 1, Link(up=s.links[session - 1].up)),
                          confirmed=tuple(m for m in s.confirmed if m[0] != session))

    # ---- what must be true in every state

    def look(self, s):
        """Takes every hit that is possible. Returns the state with the newest value that was seen."""
        hits = [(i, c.line, c.value[:self.safe(c) if self.mistake != 'read-unsafe' else None]) for i, c in enumerate(s.caches)
                if c.line != 'I' and (self.is_serving(c) or (self.mistake == 'hits-unsure' and c.session))]
        if len(hits) > 1 and any(line == 'X' for _, line, _ in hits):
            raise Violation(f'a writer beside others: {hits}')
        seen = max([s.seen, *(value for _, _, value in hits)], key=len)
        for i, _, value in hits:
            if value != seen or not extends(value, s.seen):
                raise Violation(f'{i} reads {value} after {s.seen} was seen')
        if not s.row.exclusive and not extends(s.row.value, seen):
            raise Violation(f'nobody owns the line, {seen} was seen, and the row has {s.row.value}')
        if seen is not s.seen:
            s = s._replace(seen=seen)
        if not s.well and self.recovered(s):
            s = s._replace(well=True)
        return self.tidy(s)

    def recovered(self, s):
        """The row has everything that was seen, and nobody counts on a session that is in doubt."""
        fit = {0, *(c.session for c in s.caches if c.sure)}
        return (extends(s.row.value, s.seen) and {h[0] for h in s.row.holders} | {w[0] for w in s.row.waiting if w[0] > 0} <= fit
                and all(backup in fit for _, backup, _ in s.confirmed)
                and all(c.backup in fit or len(c.value) == c.flushed for c in s.caches))

    def tidy(self, s):
        """Leaves out what can make no difference any more, so that states which differ in nothing else are one."""
        owners = {c.session: c for c in s.caches if c.line == 'X'}
        holders = {h[0] for h in s.row.holders}
        if s.records:
            s = s._replace(records=tuple(r for r in s.records if r[0] in owners or r[0] in holders))
        if s.confirmed:
            s = s._replace(confirmed=tuple(m for m in s.confirmed if m[0] in owners and m[2] > self.safe(owners[m[0]])))
        for session in s.row.swept:
            if s.links[session - 1] != Link():  # The shard refuses what still comes.
                s = s._replace(links=with_(s.links, session - 1, Link()))
        for i, c in enumerate(s.caches):
            if c.kept or c.sealed:
                kept = tuple(k for k in c.kept if len(k[1]) > len(s.row.value) or self.mistake == 'old-record-written')
                sealed = tuple(o for o in c.sealed if any(r[0] == o for r in s.records) or any(x.session == o for x in s.caches))
                if kept != c.kept or sealed != c.sealed:
                    s = s._replace(caches=with_(s.caches, i, c._replace(kept=kept, sealed=sealed)))
            if c.session:
                link = s.links[c.session - 1]
                if link.flushed and (link.flushed[0] != c.grant or c.line != 'X'):
                    link = link._replace(flushed=())
                if link.recalls and not self.run.repeats:  # One that names a grant which was given back is ignored when it comes.
                    link = link._replace(recalls=tuple(r for r in link.recalls if (c.session, r[0]) in s.row.holders))
                if link != s.links[c.session - 1]:
                    s = s._replace(links=with_(s.links, c.session - 1, link))
                if c.recall[0] and c.recall[0] != c.grant and not self.run.repeats and (c.session, c.recall[0]) not in s.row.holders:
                    s = s._replace(caches=with_(s.caches, i, s.caches[i]._replace(recall=(0, 0))))
        return s

    def quiet(self, s):
        """Every request has ended, and the row is as new as anything that was seen."""
        return (all(c.ended == c.started for c in s.clients) and not s.row.waiting and not s.row.orphan and extends(s.row.value, s.seen)
                and all(not c.asked and len(c.value) <= c.flushed for c in s.caches))


class ShardReads(Model):
    """Two callers read the row without taking the line. One linearizable read is in flight at a time, and callers share it."""

    class Reads(NamedTuple):
        left: int = 2
        queued: tuple = ()  # for each caller that waits for the next read: what was seen when its call began
        sharing: tuple = ()  # the same for the callers of the read in flight
        response: tuple = ()  # (value,) on its way back

    EXTRA = Reads()

    def is_evicted(self, s):
        """The owner has evicted a clean exclusive line and not relinquished it yet, so a read can name that grant."""
        session, grant = s.row.holders[0]
        gives = [command[2:4] for command in s.links[session - 1].up if command[:2] == ('give', grant)]
        was_shared = any(keep == 'S' for keep, _ in gives)
        return ('I', None) in gives and (not was_shared or self.mistake == 'read-evicted-shared')

    def steps(self, s):
        yield from super().steps(s)
        reads, row = s.extra, s.row

        def to(**fields):
            return s._replace(extra=reads._replace(**fields))

        if reads.left and reads.sharing and self.mistake == 'read-joined-late':
            yield 'a caller joins the read in flight', False, to(left=reads.left - 1, sharing=reads.sharing + (s.seen,))
        elif reads.left:
            yield 'a caller begins to read', False, to(left=reads.left - 1, queued=reads.queued + (s.seen,))
        if reads.response:
            for seen in reads.sharing:
                if not extends(reads.response[0], seen):
                    raise Violation(f'a shard read returns {reads.response[0]} to a call that began after {seen} was seen')
            yield 'the callers receive the value', True, to(sharing=(), response=())
        elif reads.sharing:
            if row.exclusive and not self.is_evicted(s) and self.mistake != ('read-orphaned' if row.orphan else 'read-owned'):
                yield 'the shard refuses the read', True, to(sharing=())  # The callers take the line, as in the other runs.
            else:
                yield 'the shard reads the row', True, to(response=(row.value,))._replace(seen=max(s.seen, row.value, key=len))
        elif reads.queued:
            yield 'a read is sent', True, to(queued=(), sharing=reads.queued)


class Releases(Model):
    """Cache 0 closes: it stops serving, flushes, and sends `line.release`, which names no grant. The shard frees the line in a later entry."""
    EXTRA = 'open'

    def steps(self, s):
        yield from super().steps(s)
        cache, row = s.caches[0], s.row
        if s.extra == 'open' and cache.session:
            yield '0 stops serving', False, s._replace(extra='closing', caches=with_(s.caches, 0, cache._replace(closing=True)))
        requests = [(k, client) for k, client in enumerate(s.clients) if client.cache == 1]
        for k, client in requests:
            if cache.closing and not client.done:
                yield f'0 rejects the write of client {k}', True, s._replace(clients=with_(s.clients, k, client._replace(cache=0)))
        is_flushed = len(cache.value) == cache.flushed or self.mistake == 'release-unflushed'
        if s.extra == 'closing' and cache.session and is_flushed and not requests:
            link = s.links[0]._replace(up=s.links[0].up + (('release',),))
            if self.mistake != 'release-serving':
                cache = cache._replace(**NOTHING)._replace(recall=cache.recall)
            if self.mistake == 'release-serving' or (self.mistake == 'release-late-grant' and cache.asked):
                cache = cache._replace(closing=False)
            yield '0 releases its lines', True, s._replace(extra='sent', caches=with_(s.caches, 0, cache), links=with_(s.links, 0, link))
        if s.extra == 'logged':
            others = tuple(h for h in row.holders if h[0] != 1)
            if others != row.holders and not row.orphan:
                row = self.freed(row)._replace(holders=others)
            t = s._replace(extra='done', row=row)
            yield 'the shard frees the released line', True, t if self.mistake == 'release-no-wakeup' else self.serve(t)

    def apply(self, s, session, command):
        return s._replace(extra='logged') if command == ('release',) else super().apply(s, session, command)


class Evictions(Model):
    """Client 0 writes evictable values, and the other clients permanent ones. The shard evicts the key once, which is one more write."""
    EXTRA = 1  # evictions left
    EVICTION = (-1, 0)

    def steps(self, s):
        yield from super().steps(s)
        if s.extra and s.row.evictable:
            t = s._replace(extra=0)
            skips_recall = self.mistake == ('evict-owned' if s.row.exclusive else 'evict-shared')
            yield 'the shard chooses the key for eviction', False, self.execute(t) if skips_recall else self.enqueue(t, 'evict')

    def store(self, row, value, source):
        keeps_mark = source == 'backup' and self.mistake == 'mark-not-backed-up'
        return row._replace(value=value, evictable=row.evictable if keeps_mark else value[-1][0] == 0)

    def execute(self, s, *_):
        if not s.row.evictable and self.mistake != 'evict-unchecked':
            return s
        newest = max(s.row.value, s.seen, key=len)
        if newest[-1][0] != 0:
            raise Violation(f'the permanent value {newest} is evicted')
        value = s.row.value + (self.EVICTION,)
        return s._replace(row=self.store(s.row, value, 'log'), seen=value)  # A watcher sees the deletion.


class Loads(Model):
    """Two loaders call getOrSet(). Each write of a client is a change of the database, followed by a deletion of the key."""
    EXTRA = (('idle', ()),) * 2  # for each loader: its phase, and the number of each client's changes that it read from the database
    LOADER = -1  # in place of the client of a write
    IN_LOG = -1  # in place of the cache that has a client's write

    def has_value(self, row):
        return bool(row.value) and row.value[-1][0] == self.LOADER

    def in_phase(self, s, loader, phase, loaded=()):
        return s._replace(extra=with_(s.extra, loader - 1, (phase, loaded)))

    def steps(self, s):
        yield from super().steps(s)
        row = s.row
        for loader, (phase, loaded) in enumerate(s.extra, 1):
            is_next = phase == 'idle' and (loader == 1 or s.extra[0][0] != 'idle')
            if is_next or (phase == 'waiting' and not row.lease):
                t = self.in_phase(s, loader, 'asking')
                request = self.execute if self.mistake == 'lease-beside-owner' else self.enqueue
                yield f'loader {loader} requests the lease', not is_next, request(t, 'lease', loader)
            if phase == 'waiting' and row.lease:  # After two loads of others, whichever loads those were.
                t = self.in_phase(s, loader, 'done')
                yield f'loader {loader} loads without a lease, and stores nothing', False, t
            if phase == 'loading':  # A loader can hang or die, so the system must come to rest without this step.
                t = self.in_phase(s, loader, 'storing', loaded)
                request = self.execute if self.mistake == 'fill-unrecalled' else self.enqueue
                if row.lease == loader or self.mistake != 'lease-checked-early':
                    yield f'loader {loader} sends its value', False, request(t, 'fill', loader)
        if row.lease and self.mistake != 'lease-endless':
            yield 'the lease ends with its limit or its session', True, s._replace(row=row._replace(lease=0))

    def forward(self, s, session):
        """A cache that is refused ownership sends its queued writes through the log."""
        i = s.born[session - 1]
        s = s._replace(caches=with_(s.caches, i, s.caches[i]._replace(asked='')))
        for k, client in enumerate(s.clients):
            if client.cache == session:
                s = s._replace(clients=with_(s.clients, k, client._replace(cache=self.IN_LOG)),
                               row=s.row._replace(waiting=s.row.waiting + ((-k - 1, 'W', 0),)))
        return s

    def store(self, row, value, source):
        keeps_lease = source != 'log' or (self.mistake == 'absent-delete-ignored' and not self.has_value(row))
        return row._replace(value=value, lease=row.lease if keeps_lease else 0)

    def execute(self, s, kind, loader):
        row, done = s.row, self.in_phase(s, loader, 'done')
        if kind == 'lease':
            if self.has_value(row):
                return done
            if row.lease:
                return self.in_phase(s, loader, 'waiting')
            # The loader reads the database at once, because a later read could only be newer.
            return self.in_phase(s, loader, 'loading', tuple(c.started for c in s.clients))._replace(row=row._replace(lease=loader))
        if not (row.lease == loader or (row.lease and self.mistake == 'lease-unnamed') or self.mistake == 'lease-checked-early'):
            return done
        loaded = s.extra[loader - 1][1]
        if any(k != self.LOADER and number > loaded[k] for k, number in row.value):
            raise Violation(f'loader {loader} stores a stale value after the deletions {row.value}')
        value = row.value + ((self.LOADER, loader),)
        return done._replace(row=row._replace(value=value, lease=0), seen=value)

    def quiet(self, s):
        return super().quiet(s) and all(phase != 'waiting' for phase, _ in s.extra)


def explore(model, cap=5_000_000):
    """Breadth first through all states. Returns (states, None), or (states, (why, trace))."""
    numbers, parts = {}, []  # every part of a state is kept once: a state is a few numbers

    def split(s):
        return (*s.caches, s.row, *s.links, *s.clients, s[4:])

    def pack(pieces, before=(), key_before=()):
        key = []
        for i, part in enumerate(pieces):
            if before and part is before[i]:
                key.append(key_before[i])
                continue
            number = numbers.get(part)
            if number is None:
                number = numbers[part] = len(parts)
                parts.append(part)
            key.append(number)
        return array('I', key).tobytes()

    a = model.run.nodes + model.run.near
    b = a + 1 + a + model.run.restarts

    def join(p):
        return State(tuple(p[:a]), p[a], tuple(p[a + 1:b]), tuple(p[b:-1]), *p[-1])

    def state(key):
        return join([parts[n] for n in memoryview(key).cast('I')])

    def trace(n, last):
        names, s = list(last), state(states[n])
        while n:
            before = state(states[parent[n]])
            names.append(next(name for name, _, t in model.steps(before) if model.look(t) == s))
            n, s = parent[n], before
        return names[::-1]

    first = pack(split(model.start()))
    index, states, parent = {first: 0}, [first], array('I', [0])
    sources, targets, calm = array('I'), array('I'), bytearray()
    n = 0
    while n < len(states):
        key_before = array('I', states[n])
        before = [parts[x] for x in key_before]
        s = join(before)
        calm.append(model.quiet(s))
        name = 'nothing'
        try:
            for name, by_itself, t in model.steps(s):
                key = pack(split(model.look(t)), before, key_before)
                m = index.get(key)
                if m is None:
                    m = index[key] = len(states)
                    states.append(key)
                    parent.append(n)
                if by_itself and m != n:
                    sources.append(n)
                    targets.append(m)
        except Violation as violation:
            return len(states), (str(violation), trace(n, [f'(then, or in the step after: {name})']))
        n += 1
        if n > cap:
            return len(states), ('too many states: not finished', [])
    # From every state the system must be able to come to rest by itself: without another failure, request or eviction.
    changed = True
    while changed:
        changed = False
        for e in range(len(sources) - 1, -1, -1):
            if calm[targets[e]] and not calm[sources[e]]:
                calm[sources[e]] = changed = True
    stuck = calm.find(0)
    if stuck >= 0:
        return len(states), ('from here on some request never ends, or the row stays behind', trace(stuck, []))
    return len(states), None


NONE = {'reads': 0, 'evictions': 0}
SHARD_READS = Run(writes=(1,), model=ShardReads, **NONE)
RELEASE = Run(writes=(1,), failures=0, evictions=0, model=Releases)
EVICT = Run(writes=(1, 0, 1), model=Evictions, **NONE)
EVICT_READ = Run(failures=0, evictions=0, model=Evictions)
LOAD = Run(writes=(1,), failures=0, evictions=0, model=Loads)
LOAD_LOGGED = Run(writes=(1,), logged=1, failures=0, evictions=0, model=Loads)
READS_LOGGED = Run(writes=(1,), logged=1, failures=0, evictions=0, model=ShardReads)
READS_EVICTED = Run(writes=(1,), failures=0, model=ShardReads)
RUNS = {
    'calm': (Run(failures=0), 'two caches, two writers, a reader, an eviction; nothing fails'),
    'told-again': (Run(failures=0, reads=2, repeats=True), 'the same with two readers, and with recalls that are repeated and late'),
    'crash': (Run(reads=0), 'two writers, an eviction, one crash or pause'),
    'crash-read': (Run(writes=(1,), reads=2), 'a writer, readers, an eviction, one crash or pause'),
    'twice': (Run(writes=(2,), reads=0), 'a client that writes twice, an eviction, one crash or pause'),
    'restart': (Run(writes=(1,), failures=2, restarts=1, **NONE), 'two failures one after the other, a cache comes back without its memory'),
    'both': (Run(writes=(1,), failures=2, together=True, **NONE), 'owner and backup at once: a loss is allowed, and reported'),
    'near': (Run(near=1, writes=(1,), reads=2, evictions=0), 'a writer, readers, one of them a near cache, one failure'),
    'three': (Run(nodes=3, writes=(1,), evictions=0), 'three nodes, a writer, a reader, one failure'),
    'logged': (Run(logged=1, **NONE), 'one of two writers writes through the log, one failure'),
    'saved': (Run(writes=(2,), saves=1, **NONE), 'a backup does not hear the owner and writes down what it has, one failure'),
    'no-backups': (Run(backups=False, evictions=0), 'without backups: every write waits for its flush'),
    'shard-reads': (SHARD_READS, 'a writer, two shard reads, one failure'),
    'shard-reads-logged': (READS_LOGGED, 'a write through the log, a reader, two shard reads'),
    'shard-reads-evicted': (READS_EVICTED, 'a writer, a reader, an eviction, two shard reads'),
    'release': (RELEASE, 'a writer, a reader, a cache that closes'),
    'evict-read': (EVICT_READ, 'an evictable and a permanent write at two caches, a reader, an eviction of the key'),
    'load': (LOAD, 'two loaders, a deletion in memory, a reader'),
    'load-logged': (LOAD_LOGGED, 'two loaders, a deletion through the log, a reader'),
}
SHARED = Run(writes=(1, 0, 1), **NONE)  # Two clients write at the same cache.
CHANGE = Run(nodes=3, writes=(1, 0, 0, 1), changes=1, **NONE)  # The same, and its owner names another backup though the first is alive.
LONG = {
    'with-backups': (Run(evictions=0), 'two writers, a read, one failure'),
    'change': (CHANGE, 'three nodes, two writers at one, another backup is named, one failure'),
    'logged-read': (Run(logged=1), 'a write through the log, a read, an eviction, one failure'),
    'three-two': (Run(nodes=3, **NONE), 'three nodes, two writers, one failure'),
    'both-two': (Run(failures=2, together=True, **NONE), 'owner and backup at once, two writers'),
    'crash-told-again': (Run(evictions=0, repeats=True), 'two writers, a read, repeated and late recalls, one failure'),
    'restart-two': (Run(failures=2, restarts=1, **NONE), 'two failures one after the other, a restart, two writers'),
    'release-crash': (RELEASE._replace(writes=(1, 1), failures=1, reads=0), 'two writers, a cache that closes, one failure'),
    'evict-crash': (EVICT, 'an evictable and a permanent write at one cache, an eviction of the key, one failure'),
    'load-crash': (LOAD._replace(failures=1, reads=0), 'two loaders, a deletion in memory, one failure'),
    'all-of-it': (Run(), 'two writers, a read, an eviction, one failure'),
}
CRASH = Run(evictions=0)
MISTAKES = {
    'no-seal': (CRASH, 'the backup goes on taking records of an owner for which it has answered'),
    'ack-early': (CRASH, 'a write is acknowledged before its backup has it'),
    'read-unsafe': (CRASH, 'a hit tells a write that nobody else has yet'),
    'give-unflushed': (CRASH, 'a recall is answered without what the row lacks'),
    'grant-early': (CRASH, 'granted while a recall is outstanding'),
    'grant-unnamed': (Run(reads=2, evictions=0), 'the shard does not look for which grant a line is given back'),
    'early-recall-ignored': (Run(failures=0, evictions=0), 'a recall that overtakes its grant is taken for an old one'),
    'hits-unsure': (CRASH, 'hits go on when the session may have ended'),
    'killed-at-once': (CRASH, 'the session of a living cache is ended by somebody else'),
    'unsure-drops': (CRASH, 'lines are dropped when the session may have ended, and given back when it lives'),
    'orphan-freed': (CRASH, 'the line of a dead owner is free at once'),
    'old-record-written': (Run(writes=(2, 1), **NONE), 'the record of a dead owner is written whatever the row has'),
    'older-after-save': (Run(writes=(2,), saves=1, **NONE), 'a record of the owner is written though its backup has written down a newer one'),
    'last-record-wins': (SHARED, 'the backup keeps the record that came last, not the newest'),
    'old-backup-counts': (CHANGE, 'the former backup still counts while another one is being named'),
    'former-life': (Run(writes=(1,), failures=2, restarts=1, **NONE), 'a backup that lost its memory takes records meant for its former life'),
    'backup-unsure': (Run(writes=(1,), failures=2, **NONE), 'a backup takes records though its own session may have ended'),
    'read-owned': (SHARD_READS, 'a shard read returns the row although a cache owns the line'),
    'read-orphaned': (SHARD_READS, 'a shard read returns the row before the backup of a dead owner has responded'),
    'read-joined-late': (READS_LOGGED, 'a call shares a shard read that was sent before the call began'),
    'read-evicted-shared': (READS_EVICTED, 'a shard read names an evicted grant whose write-back is still in flight'),
    'release-serving': (RELEASE, 'a cache serves the lines that it has released'),
    'release-unflushed': (RELEASE, 'a cache releases a line with unflushed writes'),
    'release-late-grant': (RELEASE, 'a cache uses a grant that arrives after its release'),
    'release-no-wakeup': (RELEASE, 'the shard does not serve the waiters of a released line'),
    'evict-owned': (EVICT_READ, 'the shard evicts a key without recalling it from its owner'),
    'evict-shared': (EVICT_READ, 'the shard evicts a key without recalling its shared copies'),
    'evict-unchecked': (EVICT_READ, 'the shard does not check the evictable mark again after the recall'),
    'mark-not-backed-up': (EVICT, 'a value from a backup keeps the evictable mark of the stored value'),
    'lease-beside-owner': (LOAD, 'a load lease is granted while a cache owns the line'),
    'lease-then-owner': (LOAD, 'a cache becomes the owner of a key that has a load lease'),
    'absent-delete-ignored': (LOAD_LOGGED, 'the deletion of an absent key does not void its load lease'),
    'lease-unnamed': (LOAD_LOGGED, 'a loader stores its value under the lease of its successor'),
    'lease-checked-early': (LOAD_LOGGED, 'the lease is checked when the loaded value arrives, not after the recalls'),
    'fill-unrecalled': (LOAD_LOGGED, 'a loaded value is stored while caches hold the key as absent'),
    'lease-endless': (LOAD_LOGGED, 'the lease of a hung or dead loader never ends'),
}


def check(name, run, mistake=''):
    """One line of the report. True when it is as it should be."""
    began = time.process_time()
    states, bad = explore((run.model or Model)(run, mistake))
    result = f'caught after {len(bad[1])} steps: {bad[0]}' if bad and mistake else f'VIOLATION: {bad[0]}' if bad else 'NOT CAUGHT' if mistake else 'holds'
    print(f'{mistake or name:21}{states:9,} states {time.process_time() - began:5.1f} s  {result}', flush=True)
    if bad and (not mistake or name == 'trace'):
        print(*(f'  {step}' for step in bad[1]), sep='\n')
    return bool(bad) == bool(mistake)


def main(words):
    if words[:1] == ['--list']:
        for name, (_, what) in {**RUNS, **LONG, **MISTAKES}.items():
            print(f'{name:23}{what}')
        return True
    option, name = (words + ['', ''])[:2]
    if option == '--run' and name in {**RUNS, **LONG}:
        return check(name, {**RUNS, **LONG}[name][0])
    if option == '--mistake' and name in MISTAKES:
        return check('trace', MISTAKES[name][0], name)
    if words == ['--long']:
        return all([check(name, run) for name, (run, _) in LONG.items()])
    if words:
        print(__doc__)
        return False
    fine = [check(name, run) for name, (run, _) in RUNS.items()]
    return all(fine + [check(name, run, name) for name, (run, _) in MISTAKES.items()])


if __name__ == '__main__':
    gc.disable()  # There are no cycles, and looking for them would take a third of the time.
    sys.exit(0 if main(sys.argv[1:]) else 1)
