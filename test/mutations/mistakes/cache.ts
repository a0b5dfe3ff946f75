/** Mistakes with the caches: what is told too early, given to two, or lost with a node. */
import type { DirectedTest, Mutation } from '../mutation.js';

const BACKUPS = 'node/cache/backups.ts';
const CONTROLLER = 'protocol/client/cache/controller.ts';
const HOST = 'protocol/client/cache/host.ts';
const KEEPING = 'node/cache/keeping.ts';
const LINES = 'node/services/cache/lines.ts';

const shownBy = (title: string): DirectedTest => ({ file: 'test/simulation/caches.test.ts', title });

export const CACHE_MISTAKES: readonly Mutation[] = [
  {
    name: 'stop-takes-the-majority-along',
    mistake:
      'A node that is told to end goes as soon as its own cache has nothing left: who is slower finds no majority for what it had acknowledged.',
    work: 'caches',
    source: 'a bug of ours',
    edits: [{ file: 'node/cache/node-cache.ts', before: '() => !keeping.mayStop()', after: '() => false' }],
  },
  {
    name: 'backup-waits-for-the-end-of-the-session',
    mistake:
      'What a dead node had acknowledged stays in the memory of another one until its session has ended: that one may die before.',
    work: 'caches',
    source: 'a bug of ours',
    edits: [
      {
        file: 'node/cache/unheard.ts',
        before: '      else if (!this.#owners.has(owner)) this.#save(owner);\n',
        after: '',
      },
    ],
  },
  {
    name: 'late-flush-takes-back-what-was-saved',
    mistake:
      'A flush that was on its way when its cache died is applied behind what the backup has written down since, and forgotten: the row has an older value.',
    test: {
      file: 'test/unit/lines-saved.test.ts',
      title: 'keeps that also when nothing else comes of the owner',
    },
    source: 'our model of the cache',
    edits: [
      { file: LINES, before: 'versionIn(record) > (this.state.saved.get(key) ?? 0)', after: 'versionIn(record) > 0' },
    ],
  },
  {
    name: 'memory-of-a-minority',
    mistake: 'Two nodes without a majority acknowledge what the log cannot take: it is gone when they end too.',
    test: shownBy('when the nodes end one after the other, and are written to until the last has gone'),
    source: 'thinking about a stop of all nodes',
    edits: [{ file: KEEPING, before: 'isWritable && up.includes(id)', after: 'up.includes(id)' }],
  },
  {
    name: 'backup-not-sealed',
    mistake: 'A backup goes on taking writes of an owner for which it has answered: they are acknowledged and lost.',
    test: shownBy('when it writes on after its session has ended, and its backup has answered for it'),
    source: 'our model of the cache',
    edits: [{ file: BACKUPS, before: 'this.#sealed.has(owner) || ', after: '' }],
  },
  {
    name: 'cache-write-told-early',
    mistake: 'A write is acknowledged before anybody but its cache has it: it goes with that node.',
    test: shownBy('and readers are not told before what would be lost with it'),
    source: 'our model of the cache',
    edits: [
      {
        file: CONTROLLER,
        before: 'const safe = Math.max(line.flushed, line.kept);',
        after: 'const safe = line.newest.version;',
      },
    ],
  },
  {
    name: 'cache-hit-tells-unsafe-write',
    mistake:
      'A hit tells a write that only this cache has: the next reader sees the value before it, should the node die.',
    test: shownBy('and readers are not told before what would be lost with it'),
    source: 'our model of the cache',
    edits: [
      {
        file: CONTROLLER,
        before: '    line.newest = record;\n    line.copyUntil_ms',
        after: '    line.safe = line.newest = record;\n    line.copyUntil_ms',
      },
    ],
  },
  {
    name: 'cache-grant-told-to-later-readers',
    mistake: 'A grant that was asked for before others wrote is told to readers who came after that.',
    test: {
      file: 'test/unit/cache-controller.test.ts',
      title: 'does not tell what was granted for readers who were turned away to those who came after them',
    },
    source: 'a bug of ours',
    edits: [{ file: CONTROLLER, before: '    line.askedFor = 0;\n', after: '' }],
  },
  {
    name: 'line-given-without-its-value',
    mistake: 'A cache gives a line back, and not what the row lacks: the next one that has it reads an old value.',
    source: 'our model of the cache',
    edits: [
      {
        file: CONTROLLER,
        before: 'const record = line.newest.version > line.flushed ?',
        after: "const record = keep === 'E' && line.newest.version > line.flushed ?",
      },
    ],
  },
  {
    name: 'line-granted-while-recalled',
    mistake: 'A line is granted once the first of those who have it has given it, and not all: others go on reading.',
    source: 'our model of the cache',
    edits: [
      {
        file: LINES,
        before: '        this.recall(key, line, session, asked, at, effects);\n        break;\n',
        after: '        this.recall(key, line, session, asked, at, effects);\n',
      },
    ],
  },
  {
    name: 'give-without-its-grant',
    mistake:
      'What a cache gives back is taken for its present grant, though it crossed with that: it goes on with a line that others have.',
    source: 'our model of the cache',
    edits: [
      { file: LINES, before: 'holdOf(line, session)?.grant !== grant', after: 'holdOf(line, session) === undefined' },
    ],
  },
  {
    name: 'early-recall-ignored',
    mistake: 'A recall that overtakes its grant is taken for an old one: whoever waits for the line waits for ever.',
    source: 'our model of the cache',
    edits: [
      {
        file: CONTROLLER,
        before: "(line.asked === '' && grant !== line.grant)",
        after: 'grant !== line.grant',
      },
    ],
  },
  {
    name: 'hits-beyond-the-session',
    mistake: 'A cache tells what it has though its session may have ended: others have written since.',
    source: 'our model of the cache; thesis 6.4.1: a lease and its clock',
    edits: [
      {
        file: HOST,
        before: 'return this.#session.sure(now_ms) ? this.controller.hit(key, now_ms) : undefined;',
        after: 'return this.controller.hit(key, now_ms);',
      },
      {
        file: CONTROLLER,
        before: 'now_ms >= line.safe.until_ms || !this.#sure)',
        after: 'now_ms >= line.safe.until_ms)',
      },
    ],
  },
  {
    name: 'session-of-a-living-cache-ended',
    mistake: 'Somebody ends the session of a cache at once: it goes on with its hits, and others write.',
    source: 'our model of the cache',
    edits: [
      {
        file: 'node/services/sessions.ts',
        before: 'if (!isKnown || !this.isCacheOfOther(id, by))',
        after: 'if (!isKnown || id > 0)',
      },
    ],
  },
  {
    name: 'lines-dropped-in-doubt',
    mistake: 'Lines are given back when the session may have ended, with what was acknowledged in them and no row has.',
    source: 'our model of the cache: it is what held locks do',
    edits: [
      {
        file: CONTROLLER,
        before: '  unsure(): void {\n    this.#sure = false;\n',
        after: `  unsure(): void {
    this.#sure = false;
    for (const line of this.#lines.values()) {
      if (line.state === 'I') continue;
      this.#actions.push({ do: 'give', key: line.key, grant: line.grant, keep: 'I', backup: 0, record: null });
      this.#forget(line);
      this.#move(line, 'I', 'end', 0);
    }
`,
      },
    ],
  },
  {
    name: 'line-of-the-dead-free-at-once',
    mistake: 'The line of a dead owner is free before its backup has answered: what only that had is lost.',
    source: 'our model of the cache',
    edits: [{ file: LINES, before: 'else if (line.backup === 0) {', after: 'else if (line.backup >= 0) {' }],
  },
  {
    name: 'old-record-written',
    mistake: 'What a backup has of a dead owner is written though the row is newer: acknowledged writes are undone.',
    test: shownBy('when the log has more than its backup'),
    source: 'our model of the cache',
    edits: [{ file: LINES, before: ' || versionIn(record) <= this.entries.versionOf(key)', after: '' }],
  },
  {
    name: 'cache-write-done-again',
    mistake: 'A write that is sent again over another connection is not recognised: it is done twice.',
    source: 'our model of the cache',
    edits: [
      {
        file: 'node/cache/writers.ts',
        before: 'const known = writer.writes.get(number);',
        after: 'const known = number === 0 ? writer.writes.get(number) : undefined;',
      },
    ],
  },
  {
    name: 'cache-write-sent-to-another-node',
    mistake: 'A write without an answer is sent to another node, which cannot know that it was done: it is done twice.',
    source: 'our model of the cache: a number forgotten while somebody has the request',
    edits: [
      {
        file: 'protocol/client/cache/remote.ts',
        before: '{ effect: true, once: true,',
        after: '{ effect: true, once: false,',
      },
    ],
  },
  {
    name: 'last-record-kept',
    mistake: 'A backup keeps the write that came last, not the newest: frames overtake each other.',
    test: shownBy('when writes overtake each other on their way to its backup'),
    source: 'our model of the cache',
    edits: [{ file: BACKUPS, before: 'known.version >= record.version', after: 'known.version === record.version' }],
  },
  {
    name: 'former-backup-counts',
    mistake:
      'The word of the former backup counts while the row is told of another one: nobody asks it when the owner dies.',
    test: shownBy('when it goes back to a backup while its shard is told of another one'),
    source: 'our model of the cache',
    edits: [{ file: CONTROLLER, before: '    if (!isBacked) line.backup = 0;\n', after: '' }],
  },
  {
    name: 'records-of-a-former-life-taken',
    mistake:
      'A node takes writes that were meant for the memory which it had before it started again: no row names it now.',
    test: shownBy('when its backup was started again, and has nothing of what it kept before'),
    source: 'our model of the cache',
    edits: [{ file: KEEPING, before: 'backup !== this.#host.session.id || ', after: '' }],
  },
  {
    name: 'backup-beyond-its-session',
    mistake: 'A backup takes writes though its own session may have ended: shards count on it no more.',
    test: shownBy('when the session of its backup has ended, and it does not know'),
    source: 'our model of the cache',
    edits: [{ file: KEEPING, before: ' || !this.#host.isSure()) return;', after: ') return;' }],
  },
  {
    name: 'backup-hears-of-its-own-shards-only',
    mistake: 'A backup is told of dead owners only in shards of which it had a line: others stay closed for ever.',
    test: shownBy('open the lines of a dead owner whose backup never had to do with their shard'),
    source: 'a bug of ours',
    edits: [{ file: KEEPING, before: '    this.#host.watchAll();\n', after: '' }],
  },
  {
    name: 'cache-closed-before-it-is-known',
    mistake:
      'A leader that has yet to apply its log takes a cache that is closed for any session, and ends it at once.',
    test: shownBy(
      'are not ended at once by somebody else, though the leader that is asked has yet to apply that they are there',
    ),
    source: 'a bug of ours',
    edits: [
      {
        file: 'node/requests/commands.ts',
        before: 'closes > 0 ? Math.min(closes, this.#coordination.raft.log.last) : backupIn(envelope)',
        after: 'backupIn(envelope)',
      },
    ],
  },
  {
    name: 'backup-forgets-what-the-log-lacks',
    mistake: 'Told that the log has a write, a backup forgets the newer one that it has too: that goes with the owner.',
    test: shownBy('when the log gets a write, and another one has come meanwhile'),
    source: 'our model of the cache: what is kept until it is flushed',
    edits: [{ file: BACKUPS, before: ' || known.version > version) return;', after: ') return;' }],
  },
  {
    name: 'lost-versions-come-back',
    mistake:
      'A line that opens as of its last flush counts on from there: a version that somebody saw gets another value.',
    test: shownBy('say so when owner and backup die together, and go on as of the last flush'),
    source: 'our model of the cache: what may have been seen',
    edits: [{ file: LINES, before: '    this.entries.skip(key, LOST_VERSIONS);\n', after: '' }],
  },
  {
    name: 'version-forgotten-with-its-key',
    mistake:
      'A deleted key leaves no version behind: the next value gets one that was, and a condition holds by chance.',
    test: shownBy('number the writes of a key on over its deletion'),
    source: 'the ABA problem',
    edits: [
      {
        file: 'node/services/cache/entries.ts',
        before: 'if (entry.version > (this.versions.get(counter) ?? 0)) this.versions.put(counter, entry.version);',
        after: '',
      },
    ],
  },
];
