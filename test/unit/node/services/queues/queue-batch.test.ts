/** Tests `queue.batch`, which runs several queue commands in one log entry, each with its own outcome. */
import { expect } from 'chai';
import { auditActionOfCommand } from '../../../../../node/requests/audit-actions.js';
import { decode, encode } from '../../../../../protocol/encoding/codec.js';
import { LIMITS } from '../../../../../protocol/limits.js';
import {
  type ArgumentOf,
  OPERATIONS,
  type OperationName,
  type ResultOf,
} from '../../../../../protocol/schema/operations.js';
import { formatRequirement } from '../../../../../protocol/schema/primitives/permissions.js';
import {
  BATCHABLE_NAMES,
  type BatchedCommand,
  encodeBatch,
  VOID_COMMAND,
} from '../../../../../protocol/schema/services/queues/queue-batches.js';
import {
  createQueueShard,
  PRODUCER,
  servedWaiters,
  WORKER_A,
} from '../../../../support/services/queue-shard-fixture.js';

const BATCH = OPERATIONS['queue.batch'];

function part<N extends OperationName>(operation: N, argument: ArgumentOf<N>, name = 'jobs'): BatchedCommand {
  return { operation: OPERATIONS[operation].number, name, body: encode(argument) };
}

const enqueue = (value: unknown, name?: string) => part('queue.enqueue', [encode(value)], name);
const batchOf = (...commands: BatchedCommand[]) => decode(encodeBatch(commands)) as ArgumentOf<'queue.batch'>;

/** Returns each command's result, or its error code. */
function outcomesOf(response: unknown): unknown[] {
  const [results, failures] = response as ResultOf<'queue.batch'>;
  for (const [position, code] of failures) results[position] = code;
  return results;
}

function createShard(...args: Parameters<typeof createQueueShard>) {
  const shard = createQueueShard(...args);
  const send = (...commands: BatchedCommand[]) => outcomesOf(shard.ask(WORKER_A, 'queue.batch', batchOf(...commands)));
  return { ...shard, send };
}

describe('queue.batch', () => {
  it('runs commands of different kinds and queues in order', () => {
    const { send, produce, consume, states } = createShard({ messages_max: 2 });
    produce('a');
    produce('b');
    consume(WORKER_A, 2);
    const unique = part('queue.produce', [[[encode('c'), 0, 9, 'key', 0]], 0]);
    expect(
      send(
        unique,
        part('queue.finish', [1, 1, encode('result')]),
        unique,
        unique,
        enqueue('d', 'mail'),
        part('queue.extend', [2, 1, 5000]),
        part('queue.reject', [2, 1, 'bad']),
        part('queue.progress', [1, 1, null]),
      ),
    ).to.deep.equal(['QUEUE_FULL', [0, 1], [[3, false]], [[3, true]], 1, 5000, 'dead', 'NOT_FOUND']);
    expect([states(), states('mail')]).to.deep.equal([
      [1, 0, 0, 1],
      [1, 0, 0, 0],
    ]);
  });

  it('accepts a small message after one that exceeds the byte limit of the queue', () => {
    const { send } = createShard({ bytes_max: 10 });
    expect(send(enqueue('a'), enqueue('x'.repeat(20)), enqueue('b'))).to.deep.equal([1, 'QUEUE_FULL', 2]);
  });

  it('fails only the commands whose queue cannot be created', () => {
    const { send } = createShard({ queues_max: 1 });
    const commands = [enqueue(1), enqueue(2, 'other'), enqueue(3), enqueue(4, 'other')];
    expect(send(...commands)).to.deep.equal([1, 'QUEUE_LIMIT', 2, 'QUEUE_LIMIT']);
  });

  it('fails only the commands that are malformed, void or not batchable', () => {
    const { send, ask, states } = createShard();
    expect(
      send(
        enqueue('a'),
        { ...enqueue('b'), body: encode([1]) },
        enqueue('c', 'new\nline'),
        VOID_COMMAND,
        part('queue.clear', ['', 0]),
        part('queue.ack', [[], [['secret', encode('d'), 0, 4]]]),
        enqueue('e'),
      ),
    ).to.deep.equal([1, 'INVALID', 'INVALID', 'VOID', 'UNKNOWN_COMMAND', 'UNKNOWN_COMMAND', 2]);
    const [, commands] = batchOf(enqueue('f'));
    expect(outcomesOf(ask(PRODUCER, 'queue.batch', [[], commands]))).to.deep.equal(['INVALID']);
    expect(states()).to.deep.equal([2, 0, 0, 0]);
  });

  it('rejects a batch above the byte limit as a whole', () => {
    const { ask } = createShard();
    const large = enqueue('x'.repeat(30_000));
    expect(ask(PRODUCER, 'queue.batch', batchOf(large, large))).to.equal('TOO_BIG');
  });

  it('delivers all messages of the batch to a waiting consumer in one response', () => {
    const { run } = createShard();
    run(WORKER_A, 'queue.consume', [5, 5000, 0, false]);
    const messages = [
      [1, 'a', 1, 0],
      [2, 'b', 1, 0],
    ];
    expect(servedWaiters(run(PRODUCER, 'queue.batch', batchOf(enqueue('a'), enqueue('b'))))).to.deep.equal([
      [WORKER_A, messages],
    ]);
  });

  it('sends error messages in the first response, but keeps their wording out of the replicated state', () => {
    const { run, replica } = createShard({ messages_max: 1 });
    const { outcome } = run(PRODUCER, 'queue.batch', batchOf(enqueue('a'), enqueue('b')));
    const cached = replica.machine.cachedResponse(PRODUCER, 1);
    const resultWith = (message: string) => [[1, null], [[1, 'QUEUE_FULL', message, { queue: 'jobs' }]]];
    expect(outcome?.form === 'result' && outcome.batch && decode(outcome.batch.firstResponse)).to.deep.equal(
      resultWith('queue jobs is full (maximum: 1 messages): process or purge jobs, or raise its setting max_messages'),
    );
    expect(cached?.form === 'result' && decode(cached.bytes)).to.deep.equal(resultWith(''));
  });

  it('fits the response in a frame if every command fails with a long error', () => {
    const { run } = createShard({ messages_max: 0 });
    const commands = new Array(1000).fill(enqueue(0, '€'.repeat(LIMITS.name_length_max)));
    const { outcome } = run(PRODUCER, 'queue.batch', batchOf(...commands));
    const response = (outcome?.form === 'result' && outcome.batch?.firstResponse) as Buffer;
    expect(response.length).to.be.below(LIMITS.body_bytes_max);
    expect(outcomesOf(decode(response))).to.deep.equal(new Array(1000).fill('QUEUE_FULL'));
  });

  it('needs disk space only if one of its commands adds data', () => {
    const ack = part('queue.finish', [1, 1, null]);
    const batches = [
      [ack, VOID_COMMAND],
      [ack, enqueue('a')],
    ];
    expect(batches.map((commands) => BATCH.grows(encodeBatch(commands)))).to.deep.equal([false, true]);
  });

  it('needs the permission of each of its commands once', () => {
    const recurring = part('queue.produce', [[], 1000]);
    const commands = [enqueue(1), enqueue(2, ''), enqueue(3), part('queue.finish', [1, 1, null]), recurring];
    expect(BATCH.needs(encodeBatch(commands), '').map(formatRequirement)).to.deep.equal([
      'produce queue=jobs',
      'produce queue=default',
      'consume queue=jobs',
      'write queue=jobs',
    ]);
  });

  it('contains only operations that do not wait, are not audited, and need no other permission', () => {
    const envelope = { group: 's0', session: 1, lane: 1, confirmed: 0, deadline_ms: 1, fence: '', principal: '' };
    for (const name of BATCHABLE_NAMES) {
      const { number: operation, needs, lasting } = OPERATIONS[name];
      const body = encode([[], []]);
      expect(needs(body, 'jobs').map(formatRequirement).join(), name).to.match(/^(produce|consume) queue=jobs$/);
      expect(lasting, name).to.equal(undefined);
      expect(auditActionOfCommand({ ...envelope, name: 'jobs', operation, body }), name).to.equal(undefined);
    }
  });

  it('is shown in the log view with the number of commands per queue and operation', () => {
    const batch = batchOf(enqueue(1), enqueue(2, 'mail'), part('queue.finish', [1, 1, null]), enqueue(3), VOID_COMMAND);
    expect(BATCH.explain(batch, '', 1)).to.equal('batch jobs: 2 enqueue, 1 finish; mail: 1 enqueue; 1 void');
  });
});
