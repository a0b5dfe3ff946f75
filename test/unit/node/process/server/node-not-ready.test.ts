/** Tests how a node responds to clients before it has loaded its state and caught up. */
import { expect } from 'chai';
import { serveRequest } from '../../../../../node/requests/dispatch.js';
import { ConcordError } from '../../../../../protocol/errors.js';
import { OPERATIONS } from '../../../../../protocol/schema/operations.js';
import type { MessageOf } from '../../../../../protocol/wire/messages.js';
import { GroupsFixture, RecordingClient } from '../../../../support/node/groups-fixture.js';
import { stub } from '../../../../support/stub.js';

describe('a node that has just started', () => {
  const CHUNK_READ: MessageOf<'chunk_read'> = {
    kind: 'chunk_read',
    correlation: 1,
    deadline_ms: 1000,
    hash: Buffer.alloc(32),
    fetch: true,
  };
  const CHUNK_WRITE: MessageOf<'chunk_write'> = {
    kind: 'chunk_write',
    correlation: 1,
    hash: Buffer.alloc(32),
    data: Buffer.from('a file'),
    spread: true,
  };

  /** Returns the node's response to a chunk request. */
  function respondTo(message: typeof CHUNK_READ | typeof CHUNK_WRITE, notReadyError: ConcordError | null): unknown {
    const client = new RecordingClient();
    const respond = client.respond.bind(client);
    serveRequest(
      stub({
        checkFilesReady: () => notReadyError,
        reportException(_, error) {
          throw error;
        },
        groups: stub(),
        reads: stub(),
        commands: stub(),
        admin: stub(),
        status: stub(),
        files: stub({ serve: () => respond({ kind: 'answer', correlation: 1, value: 'served' }) }),
      }),
      stub({ login: null, beginRequest() {}, tryStart: () => true, respond }),
      message,
    );
    return client.outcomes[1];
  }

  it('rejects chunk requests until it has caught up, so that clients try another node', () => {
    const catchingUp = new ConcordError('NO_LEADER', 'n1 is catching up');
    for (const request of [CHUNK_READ, CHUNK_WRITE])
      expect([respondTo(request, catchingUp), respondTo(request, null)]).to.deep.equal(['NO_LEADER', 'served']);
  });

  it('does not redirect a queue to another shard until its own state is loaded', () => {
    const fixture = new GroupsFixture(['n1'], {}, 2);
    const operation = OPERATIONS['queue.dequeue'].number;
    const redirectedNames = () =>
      ['a', 'b', 'c', 'd'].filter((name) =>
        fixture.node('n1').checkRouting({ group: 's0', operation, name, body: Buffer.alloc(0) }),
      );
    const others = redirectedNames();
    expect(others, 'some queues belong to s1').to.not.deep.equal([]);
    const replica = fixture.replica('n1', 's0');
    replica.suspend(replica.machine);
    expect(redirectedNames()).to.deep.equal([]);
    replica.resume(replica.applied);
    expect(redirectedNames()).to.deep.equal(others);
  });
});
