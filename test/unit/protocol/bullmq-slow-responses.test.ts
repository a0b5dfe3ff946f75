/** Tests a BullMQ worker's fetches against a cluster whose responses are late. */
import { performance } from 'node:perf_hooks';
import { expect } from 'chai';
import type { Connection } from '../../../protocol/client/adapters/bullmq/connection.js';
import { KeptJobs } from '../../../protocol/client/adapters/bullmq/kept-jobs.js';
import type { NativeQueue } from '../../../protocol/client/adapters/bullmq/native-queue.js';
import { Pipelines } from '../../../protocol/client/adapters/bullmq/pipeline.js';
import type { ClientRegistration } from '../../../protocol/client/adapters/bullmq/registration.js';
import { Retries } from '../../../protocol/client/adapters/bullmq/retries.js';
import type { SharedState } from '../../../protocol/client/adapters/bullmq/shared-state.js';
import { createWorkerMethods } from '../../../protocol/client/adapters/bullmq/worker.js';
import type { Client } from '../../../protocol/client/cluster.js';
import { encode } from '../../../protocol/encoding/codec.js';
import type { ArgumentOf } from '../../../protocol/schema/operations.js';
import { fromPairs } from '../../../protocol/schema/primitives/named-values.js';
import { patch, stub } from '../../support/stub.js';

const TOKEN = '3f2b8c1e-5a4d-4e6f-9b7a-0c1d2e3f4a5b:1';

describe('a BullMQ worker whose cluster responds slowly', () => {
  afterEach(() => Reflect.deleteProperty(performance, 'now'));

  /** `upload_ms`: the time for which each command waits behind an upload before it is sent. */
  function createWorker(response_ms: number, { upload_ms = 0, publishWorkerId = async (id: string) => id } = {}) {
    const errors: string[] = [];
    const changes: string[] = [];
    let now_ms = 0;
    patch(performance, { now: () => now_ms });
    const command = async (
      _name: string,
      [_now, _settlements, fetch]: ArgumentOf<'bullmq.work'>,
      _options: unknown,
      policy?: { onUploaded?(): void },
    ) => {
      now_ms += upload_ms;
      policy?.onUploaded?.();
      now_ms += response_ms;
      return fromPairs(fetch).most ? [[1, encode({}), 1, 0]] : [];
    };
    const connection = stub<Connection>({ report: ({ message }) => void errors.push(message) });
    const queue = stub<NativeQueue>({
      name: '{bull}mail',
      connection,
      cluster: stub<Client>({ isClosing: false, keepSession: () => async () => {} }),
      shared: stub<SharedState>({ locks: new Map(), client: stub<SharedState['client']>({ cluster: undefined }) }),
      tag: '{bull}',
      options: { timeout_ms: 60_000, signal: new AbortController().signal },
      pipeline: new Pipelines({ cluster: undefined }).of(connection, '{bull}'),
      command: command as NativeQueue['command'],
      change: async (_, action) => changes.push(action),
    });
    const registration = stub<ClientRegistration>({ publishWorkerId });
    const methods = createWorkerMethods(
      queue,
      {},
      stub(),
      registration,
      async () => {},
      new Retries(connection),
      new KeptJobs(),
    );
    return { errors, changes, fetchId: async () => (await methods.moveToActive(TOKEN))[1] };
  }

  it('starts a job whose response took three syncs of 8 s', async () => {
    expect(await createWorker(24_000).fetchId()).to.equal('1');
  });

  it('does not count the time that a fetch has waited behind an upload as its response time', async () => {
    expect(await createWorker(1000, { upload_ms: 40_000 }).fetchId()).to.equal('1');
  });

  it('reports the cause if it repeatedly returns jobs that arrive too late', async () => {
    const { fetchId, errors } = createWorker(29_000);
    expect([await fetchId(), errors.length]).to.deep.equal([undefined, 0]);
    while (errors.length === 0) await new Promise(setImmediate).then(fetchId);
    expect(errors[0]).to.include('returned its jobs unstarted');
  });

  it('starts its first job and stores its token while the id of the worker is still being published', async () => {
    const { fetchId, changes } = createWorker(0, { publishWorkerId: () => new Promise(() => {}) });
    expect([await fetchId(), changes]).to.deep.equal(['1', ['extend']]);
  });
});
