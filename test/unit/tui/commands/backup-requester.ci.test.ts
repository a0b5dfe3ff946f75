import { createHash } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { expect } from 'chai';
import type { CallOptions, CallResponse, Cluster } from '../../../../protocol/client/index.js';
import { ConcordError } from '../../../../protocol/errors.js';
import { BackupRequester } from '../../../../tui/commands/definitions/backup/backup-requester.js';
import type { CommandCall } from '../../../../tui/connection/command-call.js';
import { stub } from '../../../support/stub.js';

const TIMEOUT_MS = 100;

type Respond = (
  argument: Readonly<Record<string, unknown>>,
  node: string | undefined,
) => { readonly after_ms?: number; readonly value?: unknown };

/** `respond` returns the response of the leader n1 and its delay, or throws the node's error. */
function createRequester(respond: Respond) {
  const notices: string[] = [];
  const admin = async (_: string, argument: unknown, { node, signal, timeout_ms = 0 }: CallOptions = {}) => {
    const { after_ms = 0, value = { lacks_space: false } } = respond(argument as Record<string, unknown>, node);
    await sleep(Math.min(after_ms, timeout_ms), undefined, { signal });
    if (after_ms > timeout_ms) throw new ConcordError('TIMEOUT');
    return { node: 'n1', value } as CallResponse;
  };
  const cluster = stub<Cluster>({ admin, leaderOf: () => 'n1', members: [{ id: 'n1', address: '', connected: true }] });
  const call = stub<CommandCall>({
    timeout_ms: TIMEOUT_MS,
    callOptions: (node, extra_ms = 0) => ({
      timeout_ms: TIMEOUT_MS + extra_ms,
      ...(node === undefined ? {} : { node }),
    }),
    updateMeter() {},
    reportProgress: (text) => void notices.push(text),
  });
  return { requester: new BackupRequester(cluster, call), notices };
}

describe('the requests of a backup', function () {
  this.timeout(30_000);

  it('waits for a checkpoint beyond the timeout, with one request and a notice', async () => {
    let begun = 0;
    const { requester, notices } = createRequester(({ group }) =>
      group === undefined ? {} : { after_ms: 2200, value: ++begun },
    );
    expect(await requester.beginExport('s0')).to.include({ value: 1 });
    expect(notices.join()).to.include('waiting for n1 to write a checkpoint of s0');
  });

  it('waits for probes, parts and cache flushes on a link that is slower than the timeout', async () => {
    const { requester } = createRequester(() => ({ after_ms: 3 * TIMEOUT_MS, value: 'data' }));
    expect(await requester.findLeader('s0')).to.include({ node: 'n1' });
    expect(await requester.read({ reading: 1, part: 0 }, 'n1')).to.equal('data');
    expect(await requester.flushCache('n1', Promise.resolve(true))).to.equal(true);
  });

  it('keeps waiting for a leader that only this client cannot reach', async () => {
    let failures = 5;
    const { requester } = createRequester((_, node) => {
      if (node === undefined) throw new ConcordError('NOT_LEADER', '', { details: { leader: 'n1' } });
      if (failures-- > 0) throw new ConcordError('UNREACHABLE');
      return {};
    });
    expect(await requester.findLeader('s0')).to.include({ node: 'n1' });
  });

  it('does not count a shard as unavailable if no node is reachable', async () => {
    const { requester } = createRequester(() => {
      throw new ConcordError('UNREACHABLE');
    });
    expect(await requester.findLeader('s0').catch(({ code }: ConcordError) => code)).to.equal('UNREACHABLE');
  });

  it('counts a shard as unavailable if it loses its leader during the checkpoint', async () => {
    let hasBegun = false;
    const { requester } = createRequester(({ group }) => {
      if (hasBegun) throw new ConcordError('NO_LEADER');
      hasBegun = group !== undefined;
      return { after_ms: hasBegun ? 60_000 : 0 };
    });
    expect(await requester.beginExport('s0')).to.equal(null);
  });

  it('reads a chunk from another node if the first one fails', async () => {
    const chunk = Buffer.from('data');
    const { requester } = createRequester((_, node) => {
      if (node === undefined) throw new ConcordError('STOPPING');
      return { value: chunk };
    });
    expect(await requester.readChunk(createHash('sha256').update(chunk).digest())).to.equal(chunk);
  });

  it('reads a chunk from the node of the export, or from any node if that is not connected', async () => {
    const chunk = Buffer.from('data');
    const hash = createHash('sha256').update(chunk).digest();
    const requests: unknown[] = [];
    const { requester } = createRequester(({ reading }, node) => {
      requests.push([node, reading]);
      return { value: chunk };
    });
    for (const node of ['n1', 'n2']) await requester.readChunk(hash, { node, reading: 7 });
    expect(requests).to.deep.equal([
      ['n1', 7],
      ['n1', undefined],
    ]);
  });

  it('does not count a chunk as missing if no node responds', async () => {
    const { requester } = createRequester(() => {
      throw new ConcordError('UNREACHABLE');
    });
    expect(await requester.readChunk(Buffer.alloc(32)).catch(({ code }: ConcordError) => code)).to.equal('UNREACHABLE');
  });

  it('reports one notice for concurrent requests that are slow', async () => {
    const { requester, notices } = createRequester(() => ({ after_ms: 2200 }));
    await Promise.all([1, 2, 3].map((part) => requester.read({ part }, 'n1')));
    expect(notices).to.have.length(1);
  });

  it('fails if the disk of the leader has no space for the checkpoint', async () => {
    const { requester } = createRequester(({ group }) =>
      group === undefined ? { value: { lacks_space: true } } : { after_ms: 60_000 },
    );
    expect(await requester.beginExport('s0').catch(({ code }: ConcordError) => code)).to.equal('NO_SPACE');
  });
});
