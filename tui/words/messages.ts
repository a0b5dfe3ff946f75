/** The work of the words about messages: take them, settle them, look at them. */
import { decodePlainBody } from '../../protocol/body-value.js';
import { type AckResults, isLateAck, toAckError } from '../../protocol/client/queues/acks.js';
import { fetchStacks, peekPage } from '../../protocol/client/queues/upkeep.js';
import type { CallOptions, Cluster, Queue, Receipt } from '../../protocol/client/types.js';
import { encode } from '../../protocol/codec.js';
import { type DeliveryReceipt, formatReceipt } from '../../protocol/delivery.js';
import { ConcordError } from '../../protocol/errors.js';
import type { ArgumentOf, ResultOf } from '../../protocol/operations.js';
import { PRIORITY } from '../../protocol/services/queues.js';
import type { MessageArgument } from '../grammar/word.js';
import { type CommandCall, type CommandOutcome, captureReceipt, outcomeOf, runWithReceipt } from '../session/call.js';

type Consumed = ResultOf<'queue.consume'>;
type Looked = ResultOf<'queue.peek'>[number];

interface ConsumeFlags {
  readonly n?: number;
  readonly wait?: number;
  readonly visibility?: number;
  readonly 'auto-ack'?: true;
}

/** Takes messages out of a queue, and waits for the first if `flags` say so. */
export async function consumed(queue: string, flags: ConsumeFlags, call: CommandCall) {
  const { n = 1, wait = 0, visibility = 0 } = flags;
  const cluster = await call.cluster();
  const taking = flags['auto-ack']
    ? cluster.command('queue.consume', [n, wait, visibility, true], { ...call.callOptions(call.node, wait), queue })
    : captureReceipt(call.callOptions(call.node), (options) =>
        // Through the library, which gives back unacknowledged messages when the terminal leaves.
        cluster.queue(queue).consume({ ...options, n, wait_ms: wait, visibility_ms: visibility }),
      ).then(({ receipt }) => receipt);
  const receipt = await call.withWaitNotice(`waiting for a message in ${queue}`, wait, taking);
  if (receipt === undefined) throw new ConcordError('INTERNAL', 'the response to `consume` has no metadata');
  const rows = (receipt.value as Consumed).map(([id, body, delivery, failures]) => ({
    id,
    body: decodePlainBody(body),
    receipt: flags['auto-ack'] ? null : formatReceipt({ group: receipt.group, queue, id, delivery }),
    deliveries: delivery,
    failures,
  }));
  return outcomeOf(receipt, rows);
}

/** Acknowledges messages, with one command for each queue. */
export async function acknowledge(
  receipts: readonly DeliveryReceipt[],
  produce: MessageArgument | undefined,
  call: CommandCall,
): Promise<CommandOutcome<{ readonly receipt: string; readonly late: boolean }[]>> {
  const cluster = await call.cluster();
  const queues = new Map<string, DeliveryReceipt[]>();
  for (const one of receipts) {
    check(one, cluster);
    queues.set(one.queue, [...(queues.get(one.queue) ?? []), one]);
  }
  if (produce !== undefined && queues.size > 1)
    throw new ConcordError('USAGE', 'with --produce, all receipts must belong to the same queue');
  const effects = produce === undefined ? [] : [effectOf(produce)];
  const rows: { receipt: string; late: boolean }[] = [];
  const refused: ConcordError[] = [];
  let last: Receipt | undefined;
  for (const [queue, some] of queues) {
    const keys = some.map(({ id, delivery }) => [id, delivery] as const);
    last = await cluster.command('queue.ack', [keys, effects], { ...call.callOptions(call.node), queue });
    for (const [i, key] of keys.entries()) {
      const answer = (last.value as AckResults)[i];
      const refusal = toAckError(queue, key, answer);
      if (refusal !== undefined) refused.push(refusal);
      else rows.push({ receipt: formatReceipt(some[i] as DeliveryReceipt), late: isLateAck(answer) });
    }
  }
  const [first] = refused;
  if (first !== undefined) throw rows.length === 0 ? first : partly(first, rows);
  return last === undefined ? { result: rows } : outcomeOf(last, rows);
}

/** The error when only some messages were acknowledged: it says which. */
function partly(error: ConcordError, rows: readonly { readonly receipt: string }[]): ConcordError {
  const done = rows.map(({ receipt }) => receipt);
  const message = `${error.message}; these receipts were acknowledged: ${done.join(' ')}`;
  return new ConcordError(error.code, message, { definite: false, details: { ...error.details, done } });
}

function effectOf({ queue, body }: MessageArgument): [string, Buffer, number, number] {
  return [queue, encode(body), 0, PRIORITY.normal];
}

/** Tells the cluster what became of one message. `shown` makes the rest of the row from what the cluster answers. */
export async function changeMessage<N extends 'queue.nack' | 'queue.extend' | 'queue.reject', S extends object>(
  operation: N,
  delivery: DeliveryReceipt,
  argument: ArgumentOf<N>,
  call: CommandCall,
  shown: (value: ResultOf<N>) => S,
): Promise<CommandOutcome<{ readonly id: number } & S>> {
  const cluster = await call.cluster();
  check(delivery, cluster);
  const receipt = await cluster.command(operation, argument, { ...call.callOptions(call.node), queue: delivery.queue });
  return outcomeOf(receipt, { id: delivery.id, ...shown(receipt.value as ResultOf<N>) });
}

/** @throws ConcordError INVALID for a receipt of another cluster */
function check(delivery: DeliveryReceipt, cluster: Cluster): void {
  const group = cluster.groupOf(delivery.queue);
  if (group === delivery.group) return;
  const text = formatReceipt(delivery);
  throw new ConcordError(
    'INVALID',
    `receipt ${text} belongs to another cluster: in this cluster, queue ${delivery.queue} is in shard ${group}`,
  );
}

/** The first `n` messages in that state, '' for any state. An answer has limited room, so large messages take several questions. */
export async function looked(queue: string, state: string, n: number, call: CommandCall) {
  const cluster = await call.cluster();
  const rows: Looked[] = [];
  let receipt: Receipt | undefined;
  while (rows.length < n) {
    const [id = 0, , , , , , , priority = PRIORITY.highest] = rows.at(-1) ?? [];
    const argument: ArgumentOf<'queue.peek'> = [state as '', priority, id, n - rows.length];
    const more = await peekPage(argument, async (name) => {
      receipt = await cluster.read(name, argument, { ...call.callOptions(call.node), queue });
      return receipt.value as Looked[];
    });
    if (more.length === 0) break;
    rows.push(...more);
  }
  const result = rows.map(([id, is, body, deliveries, failures, until, reason]) => ({
    ...{ id, state: is, body: decodePlainBody(body), deliveries, failures },
    until: is === 'delayed' || is === 'taken' ? until : null,
    reason: reason || null,
  }));
  return receipt === undefined ? { result } : outcomeOf(receipt, result);
}

/** The first `n` dead messages, with the stacks of their last errors. */
export async function deadIn(queue: string, n: number, call: CommandCall) {
  const answer = await looked(queue, 'dead', n, call);
  const cluster = await call.cluster();
  const letters = answer.result;
  const stacks = await fetchStacks(
    letters.map(({ id }) => id),
    async (ids) =>
      (await cluster.read('queue.stacks', ids, { ...call.callOptions(call.node), queue })).value as string[],
  );
  return { ...answer, result: letters.map((letter, i) => ({ ...letter, stack: stacks[i] || null })) };
}

/** Changes messages of a queue, and answers how many. */
export async function changed(
  queue: string,
  call: CommandCall,
  run: (queue: Queue, options: CallOptions) => Promise<number>,
): Promise<CommandOutcome<{ readonly queue: string; readonly count: number }>> {
  const handle = (await call.cluster()).queue(queue);
  const { entry, toOutcome } = await runWithReceipt(call, (options) => run(handle, options));
  return toOutcome({ queue, count: entry });
}
