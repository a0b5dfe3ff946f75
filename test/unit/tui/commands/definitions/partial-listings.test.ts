/** Tests that listings across shards or nodes report which shards or nodes are unavailable. */
import { expect } from 'chai';
import { listKeys } from '../../../../../protocol/client/cache/key-listing.js';
import type { KeysOptions } from '../../../../../protocol/client/types.js';
import { ConcordError, type ErrorCode } from '../../../../../protocol/errors.js';
import type { ArgumentOf } from '../../../../../protocol/schema/operations.js';
import { renderJson } from '../../../../../tui/commands/runtime/render.js';
import { exitCodeOf } from '../../../../../tui/line-mode/exit-code.js';
import { stubConnection } from '../../../../support/protocol/stub-connection.js';
import { stub } from '../../../../support/stub.js';
import {
  createCommandContext,
  FakeCluster,
  type RecordedRequest,
  runForErrorCode,
  runLine,
} from '../../../../support/tui/command-fakes.js';

describe('cache.keys', () => {
  /**
   * Lists the keys of three shards: s0 has key a, s1 fails with `failure`, and s2 has c and d. The owner of d times
   * out.
   */
  async function collectKeys(failure: ErrorCode, options?: KeysOptions): Promise<string[]> {
    const pages: Record<string, unknown> = {
      s0: [['a', true]],
      s2: [
        ['c', true],
        ['d', null],
      ],
    };
    const connection = stubConnection(
      ({ group }, _, argument) => {
        if (group === 's1') throw new ConcordError(failure);
        const [, after] = argument as ArgumentOf<'line.keys'>;
        return stub({ value: after === '' ? pages[group] : [] });
      },
      { links: stub({ shards: 3 }), checkCall: () => stub() },
    );
    const keys: string[] = [];
    const has = () => Promise.reject(new ConcordError('DEADLINE'));
    for await (const key of listKeys(connection, '', () => options, has)) keys.push(key);
    return keys;
  }
  const codeOf = (listing: Promise<unknown>) => listing.catch((error: ConcordError) => error.code);

  it('throws by default if a shard is unavailable', async () => {
    expect(await codeOf(collectKeys('NO_LEADER'))).to.equal('NO_LEADER');
  });

  it('reports each incomplete shard to onUnavailable and returns the other keys', async () => {
    const shards: string[] = [];
    expect(await collectKeys('NO_LEADER', { onUnavailable: (shard) => shards.push(shard) })).to.deep.equal(['a', 'c']);
    expect(shards).to.have.members(['s1', 's2']);
  });

  it('throws an error such as FORBIDDEN even if onUnavailable is set', async () => {
    expect(await codeOf(collectKeys('FORBIDDEN', { onUnavailable() {} }))).to.equal('FORBIDDEN');
  });
});

describe('CLI listings with unavailable shards or nodes', () => {
  function contextWithoutShards(...unavailableShards: string[]) {
    const row = ['jobs', 1, 0, 0, 0, 0, 0, [1, 1, 1, 1, false]];
    const page = ({ options }: RecordedRequest) =>
      unavailableShards.includes(options?.group ?? '') ? new ConcordError('NO_LEADER') : [row];
    const cluster = new FakeCluster({ 'queue.list': page });
    cluster.groups = ['c', 's0', 's1'];
    return createCommandContext(cluster);
  }

  it('fails with NO_LEADER, not DEADLINE, if the shards have no leader', async () => {
    const cluster = new FakeCluster({ 'queue.list': new ConcordError('DEADLINE') });
    expect(await runForErrorCode(createCommandContext(cluster), 'queues')).to.equal('DEADLINE');
    cluster.leader = '';
    expect(await runForErrorCode(createCommandContext(cluster), 'queues')).to.equal('NO_LEADER');
  });

  it('returns the available queues, names the unavailable shards and exits with 1', async () => {
    const partial = await runLine(contextWithoutShards('s1'), 'queues');
    expect(partial.result).to.have.length(1);
    expect(partial.notes?.[0]).to.contain('s1 is unavailable');
    expect(JSON.parse(renderJson(partial)).unavailable).to.deep.equal({ groups: ['s1'], nodes: [] });
    expect(exitCodeOf(partial)).to.equal(1);
  });

  it('fails if no shard is available', async () => {
    expect(await runForErrorCode(contextWithoutShards('s0', 's1'), 'queues')).to.equal('NO_LEADER');
  });

  it('names the unreachable nodes in the reply of `lines`, which lists cached keys', async () => {
    const lines = ({ options }: RecordedRequest) => (options?.node === 'n2' ? new ConcordError('UNREACHABLE') : []);
    const { unavailable } = await runLine(createCommandContext(new FakeCluster({ lines })), 'lines');
    expect(unavailable).to.deep.equal({ groups: [], nodes: ['n2'] });
  });

  it('runs `compare` on the Raft groups that have a reachable leader, and reports the others as unavailable', async () => {
    const compare = { index: 1, compared: ['n1', 'n2'], absent: [], nodes: [], tables: [] };
    const cluster = Object.assign(new FakeCluster({ compare }), {
      leaderOf: (group = '') => (group === 'c' ? 'n1' : ''),
    });
    const { unavailable } = await runLine(createCommandContext(cluster), 'compare --timeout 1ms');
    expect(unavailable).to.deep.equal({ groups: ['s0'], nodes: [] });
  });
});
