/** Tests the calls that wait in a connection of the BullMQ backend. */
import { expect } from 'chai';
import { Connection, parseRedisOptions } from '../../../protocol/client/adapters/bullmq/connection.js';
import type { SharedClient } from '../../../protocol/client/adapters/bullmq/shared-client.js';
import type { SharedState } from '../../../protocol/client/adapters/bullmq/shared-state.js';
import { ConcordError } from '../../../protocol/errors.js';
import { stub } from '../../support/stub.js';

describe('a connection of the BullMQ backend', () => {
  it('starts all waiting calls, even if the first one needs a Raft group that has no leader', async () => {
    let problem: ConcordError | undefined = new ConcordError('NO_LEADER');
    const client = stub<SharedClient>({
      cluster: undefined,
      replacing: undefined,
      isOwned: true,
      attach() {},
      findProblem: () => problem,
    });
    const shared = stub<SharedState>({ client, sameServers: [], hasTimeout: false, timeout_ms: 30_000 });
    const connection = new Connection(shared, 'bull', parseRedisOptions({}), () => {}, false);
    const openSession = async () => {
      problem = new ConcordError('NO_LEADER');
      return 'first';
    };
    const calls = Promise.all([connection.run(openSession, true), connection.run(async () => 'second', true)]);
    problem = undefined;
    connection.check(0);
    expect(await calls).to.deep.equal(['first', 'second']);
  });

  it('restarts a repeated call of a worker before a later call that was already waiting', async () => {
    const state = {
      cluster: undefined,
      replacing: undefined,
      isOwned: true,
      acceptsCalls: true,
      attach() {},
      findProblem: () => undefined,
    };
    const client = stub<SharedClient>(state);
    const shared = stub<SharedState>({ client, sameServers: [], hasTimeout: false, timeout_ms: 30_000 });
    const connection = new Connection(shared, 'bull', parseRedisOptions({}), () => {}, true);
    const started: string[] = [];
    const first = connection.track(async () => {
      if (started.push('first') === 1) throw new ConcordError('UNREACHABLE');
    });
    Object.assign(client, { acceptsCalls: false });
    const second = connection.track(async () => started.push('second'));
    await new Promise(setImmediate);
    connection.check(0);
    await Promise.all([first, second]);
    expect(started).to.deep.equal(['first', 'first', 'second']);
  });
});
