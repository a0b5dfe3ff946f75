/** Tests the cache commands of the CLI, and the library calls that they make. */
import { expect } from 'chai';
import type { CacheHandle } from '../../../../../protocol/client/cache/cache-handle.js';
import type { Cache, CacheEntry, CallOptions, WriteOptions } from '../../../../../protocol/client/types.js';
import { ConcordError } from '../../../../../protocol/errors.js';
import { renderJson } from '../../../../../tui/commands/runtime/render.js';
import { summarizeReply } from '../../../../../tui/commands/runtime/reply-presentation.js';
import { stub } from '../../../../support/stub.js';
import { createCommandContext, FakeCluster, runForResult, runLine } from '../../../../support/tui/command-fakes.js';

const CACHE_ENTRY = { value: 11 as never, version: 3, state: 'E', source: 'hit', node: 'n1' } as const;

describe('CLI cache commands', () => {
  it('passes --if-version of `write` and `del` to the library', async () => {
    const calls: [string, number | undefined][] = [];
    const written = { version: 4, state: 'M', durability: 'memory' } as const;
    const cache: Partial<CacheHandle<unknown>> = {
      entry: async () => CACHE_ENTRY,
      readForWrite: async () => CACHE_ENTRY,
      set: async (key, _value, options: WriteOptions = {}) => {
        calls.push([key, options.ifVersion]);
        return written;
      },
      delete: async (key, options: WriteOptions = {}) => {
        calls.push([key, options.ifVersion]);
        return written;
      },
    };
    const context = createCommandContext(Object.assign(new FakeCluster(), { cache: () => cache }));
    for (const line of ['write seat 12 --if-version 3', 'del seat --if-version 0', 'write seat 12'])
      await runForResult(context, line);
    expect(calls).to.deep.equal([
      ['seat', 3],
      ['seat', 0],
      ['seat', undefined],
    ]);
  });

  describe('after a write', () => {
    const COUNTER_LINES = ['increment seat', 'expire seat 1m'];
    const LINES = ['write seat 12', 'cas seat 11 12', ...COUNTER_LINES];

    /** Returns the reply, and the options of each write and each read of the key. Counters default to the TUI. */
    async function run(
      line: string,
      fetch: () => CacheEntry<never> = () => CACHE_ENTRY,
      isOnScreen = COUNTER_LINES.some((start) => line.startsWith(start)),
    ) {
      const [writes, reads]: [WriteOptions[], CallOptions[]] = [[], []];
      const write = async (...parameters: unknown[]) => {
        const options = parameters.at(-1) as WriteOptions;
        writes.push(options);
        const { durability = 'quorum' } = options;
        return { version: 3, state: durability === 'memory' ? 'M' : 'I', durability } as const;
      };
      const cache = stub<CacheHandle<unknown>>({
        set: write,
        cas: write,
        delete: write,
        incrementWithTtl: (...parameters) => write(...parameters).then(() => ({ value: 12, ttl_ms: 1 })),
        expire: (...parameters) => write(...parameters).then(() => true),
        readForWrite: async (_key, options = {}) => {
          reads.push(options);
          return fetch();
        },
      });
      const context = createCommandContext(Object.assign(new FakeCluster(), { cache: () => cache }));
      if (isOnScreen) context.view.display = { group: () => '', follow() {} };
      return { reply: await runLine(context, line), writes, reads };
    }

    it('fetches the cache line on the addressed node, without the fencing token', async () => {
      for (const line of LINES) {
        const { writes, reads } = await run(`${line} --fence build:7 @n1`);
        expect(
          writes.map(({ durability }) => durability),
          line,
        ).to.deep.equal([undefined]);
        expect(
          reads.map(({ node, fence }) => [node, fence]),
          line,
        ).to.deep.equal([['n1', undefined]]);
      }
      const { reply } = await run('write seat 12 @n1');
      expect(reply.result).to.deep.equal({ key: 'seat', version: 3, state: 'E', durability: 'quorum' });
      expect(summarizeReply(reply)).to.match(/^written to disk, now in state E on n1; /);
    });

    it('sends only the write for `increment` and `expire` outside the TUI', async () => {
      for (const line of COUNTER_LINES) {
        const { writes, reads } = await run(line, undefined, false);
        expect([writes.length, reads.length], line).to.deep.equal([1, 0]);
      }
    });

    it('passes on --durability memory, and then fetches nothing', async () => {
      for (const line of [...LINES, 'del seat --if-version 3']) {
        const { writes, reads } = await run(`${line} --durability memory`);
        expect([writes.map(({ durability }) => durability), reads], line).to.deep.equal([['memory'], []]);
      }
    });

    it('succeeds if the fetch fails', async () => {
      const fail = () => {
        throw new ConcordError('FORBIDDEN');
      };
      for (const line of LINES) expect((await run(line, fail)).reply.error, line).to.equal(null);
      expect((await run('write seat 12', fail)).reply.result).to.include({ state: 'I', durability: 'quorum' });
    });

    it("does not report the state of another client's later write", async () => {
      const { reply } = await run('write seat 12', () => ({ ...CACHE_ENTRY, version: 4, state: 'M' }));
      expect(reply.result).to.include({ version: 3, state: 'I' });
    });
  });

  describe('`keys` without a limit', () => {
    const createContext = (count: number) => {
      const cache = stub<Cache>({
        async *keys() {
          for (let i = 0; i < count; i++) yield `k${i}`;
        },
      });
      return createCommandContext(Object.assign(new FakeCluster(), { cache: () => cache }));
    };

    it('lists all keys, but only a marked first page in the TUI', async () => {
      const context = createContext(1200);
      expect(await runLine(context, 'keys')).to.nested.include({ 'result.length': 1200, truncated: false });
      context.view.display = { group: () => '', follow() {} };
      expect(await runLine(context, 'keys')).to.nested.include({ 'result.length': 100, truncated: true });
    });

    it('fails and names --n if one reply cannot hold all keys', async () => {
      const { error } = await runLine(createContext(Number.POSITIVE_INFINITY), 'keys');
      expect(error?.code).to.equal('TOO_BIG');
      expect(error?.hint).to.contain('--n');
    });

    it('prints page by page with --raw, until the reader closes the pipe', async () => {
      const pages: string[] = [];
      const output = {
        closed: false,
        async write(bytes: Uint8Array) {
          output.closed = pages.push(String(bytes)) === 3;
        },
      };
      const context = { ...createContext(Number.POSITIVE_INFINITY), streams: { input: () => null, output } };
      expect(await runLine(context, 'keys --raw')).to.include({ ok: true, result: null });
      expect(pages.join('')).to.equal(Array.from({ length: 1500 }, (_, i) => `k${i}\n`).join(''));
    });
  });

  it('explains that `keys` takes a prefix if a pattern matches nothing', async () => {
    const cache = stub<Cache>({ async *keys() {} });
    const context = createCommandContext(Object.assign(new FakeCluster(), { cache: () => cache }));
    expect((await runLine(context, 'keys user:*')).error?.message).to.contain('`keys` takes a prefix, not a pattern');
    expect((await runLine(context, 'keys user:')).notes).to.equal(undefined);
  });

  it('reports that `del` found no such key, because the key may be mistyped', async () => {
    const deleted: string[] = [];
    const cache: Partial<CacheHandle<unknown>> = {
      readForWrite: async (key) => (key === 'seat' ? (CACHE_ENTRY as never) : undefined),
      delete: async (key) => {
        deleted.push(key);
        return { version: 4, state: 'M', durability: 'memory' };
      },
    };
    const context = createCommandContext(Object.assign(new FakeCluster(), { cache: () => cache }));
    const messageOf = async (line: string) => summarizeReply(await runLine(context, line));
    expect(await messageOf('del seta')).to.equal('key seta does not exist: nothing was deleted');
    expect(await messageOf('del seat')).to.equal('deleted key seat');
    // The deletion of a missing key cancels its load.
    expect(deleted).to.deep.equal(['seta', 'seat']);
  });

  it('lists the first page of `keys` with a prefix, and suggests the command for the next page', async () => {
    const all = ['user:1', 'user:2', 'user:30'];
    const cache: Partial<CacheHandle<unknown>> = {
      async *keys(prefix: string = '', { after = '' }: Parameters<Cache['keys']>[1] = {}) {
        yield* all.filter((key) => key.startsWith(prefix) && key > after);
      },
    };
    const context = createCommandContext(Object.assign(new FakeCluster(), { cache: () => cache }));
    const first = await runLine(context, 'keys user: --n 2');
    expect(first.result).to.deep.equal([
      { key: 'user:1', evictable: null },
      { key: 'user:2', evictable: null },
    ]);
    expect(first.notes).to.deep.equal(['more keys exist: continue with `keys user: --after user:2`']);
    const rest = await runLine(context, 'keys user: --after user:2');
    expect([rest.result, rest.notes]).to.deep.equal([[{ key: 'user:30', evictable: null }], undefined]);
    expect([first, rest].map((reply) => JSON.parse(renderJson(reply)).truncated)).to.deep.equal([true, false]);
  });

  it('fails if `lines` has reached the limit of a node, and marks the page with --n', async () => {
    const list = async (length: number, line = 'lines') => {
      const lines = Array.from({ length }, (_, i) => [`k${1000 + i}`, 'S', 1, '']);
      const { error, truncated, notes = [] } = await runLine(createCommandContext(new FakeCluster({ lines })), line);
      return error?.hint ?? [truncated, notes.length];
    };
    expect(await list(499)).to.deep.equal([false, 0]);
    expect(await list(500)).to.contain('--n 500');
    expect(await list(500, 'lines --n 500')).to.deep.equal([true, 1]);
  });

  it("shows in the `line` command which caches hold a key, by node name or by an application's near cache name", async () => {
    const sessions = [
      { id: 3, client: 'cache:n2' },
      { id: 6, client: 'cache:n1' },
      { id: 9, client: 'near:shop' },
    ];
    const holdersOf = async (found: readonly unknown[]) => {
      const context = createCommandContext(new FakeCluster({ 'line.find': found, sessions, lines: [] }));
      const { owner, backup, sharers } = (await runForResult(context, 'line seat @n2')) as Record<string, unknown>;
      return { owner, backup, sharers };
    };
    expect(await holdersOf([152, 2, 3, 6, [], 0, 4, 0])).to.deep.equal({ owner: 'n2', backup: 'n1', sharers: [] });
    expect(await holdersOf([152, 1, 0, 0, [9, 6, 14], 0, 4, 0])).to.deep.equal({
      owner: null,
      backup: null,
      sharers: ['n1', 'near:shop', 'session 14'],
    });
  });
});
