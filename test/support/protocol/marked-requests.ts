/** What a request with markers needs in order to be accepted, beyond what its operation's declaration shows. */
import type { Cluster } from '../../../protocol/client/index.js';
import { encode } from '../../../protocol/encoding/codec.js';
import type { DeclaredOperation, OperationName } from '../../../protocol/schema/operations.js';
import { QUEUE_NAMING } from '../../../protocol/schema/services/queues/queue-model.js';
import { markerOf, textOf, type Variation } from './marked-arguments.js';

const HOUR_MS = 3_600_000;
const RETAINS_ALL = { keep_ms: HOUR_MS, keep_completed_ms: HOUR_MS, lifecycle_events: true };

/** No request waits, a lease ends soon, and everything else lasts longer than the test. */
export const USUAL_NUMBERS = { wait_ms: 0, ttl_ms: 1000, every_ms: HOUR_MS, pause_ms: HOUR_MS, id: 1, delivery: 1 };

/**
 * Creates what the request with the parameter `target` acts on. `queue` is the new name in its envelope. Returns the
 * numbers that identify what was created.
 */
export async function prepareRequest(
  { name, operation }: DeclaredOperation,
  target: string,
  queue: string,
  sender: Cluster,
): Promise<Variation['numbers']> {
  const [first, second, third] = [textOf(`${name}/0`), textOf(`${name}/1`), textOf(`${name}/2`)];
  if (name === 'queue.restore_begin') return {};
  if (name === 'queue.restore' || name === 'queue.restore_end') {
    const archive = textOf(`${name}/archive`);
    const state = target.includes('/result/value') ? 'completed' : target.includes('/failure/') ? 'dead' : 'waiting';
    await sender.command('queue.restore_begin', [archive, [['keep_completed_ms', HOUR_MS]], 2], { queue });
    await sender.command('queue.restore', [archive, 0, [[1, ['job', [1, state, encode(1), []]]]]], { queue });
    return { id: target.includes('/job/') ? 2 : 1, position: 1, time: Date.now() + HOUR_MS };
  }
  if (operation.nameRule === QUEUE_NAMING) {
    await sender.queue(queue).settings(RETAINS_ALL);
    const { id } = await sender.queue(queue).produce('job');
    await sender.command('queue.consume', [1, 0, 0, false], { queue });
    return { id };
  }
  if (/^file\.(remove|move|revert|describe)$/.test(name)) {
    const description = {
      contentType: textOf('file.describe/1/0'),
      metadata: { [textOf('file.describe/1/1/0')]: third },
    };
    await sender.files.put(first, Buffer.from(markerOf('file.put/@contents', true)), description);
    return { version: (await sender.files.put(first, Buffer.from(markerOf(`${name}/@contents`, true)))).version };
  }
  if (name === 'lock.release' || name === 'lock.convert') {
    await sender.command('lock.acquire', [1, [[second, 3]], 0, 0, 0, 0, '']);
    return { owner: 1 };
  }
  if (name === 'sem.release') {
    await sender.command('sem.acquire', [1, second, 1, 0, 1]);
    return { owner: 1, permits: 1 };
  }
  if (name !== 'lease.renew' && name !== 'lease.release') return {};
  const { value } = await sender.command('lease.acquire', [first, second, 0, 3, USUAL_NUMBERS.ttl_ms, 0, '']);
  return { number: value?.[0] ?? 0 };
}

/** Makes the parts of a generated argument agree with each other. */
export function repairArgument(
  name: OperationName,
  argument: unknown,
  { target, numbers, random }: Variation,
): unknown {
  const items = argument as unknown[];
  switch (name) {
    case 'queue.update': {
      const release = random?.chance(0.5) ? [['release_ms', 0]] : [];
      return [...items, ['id', numbers['id']], ...(random ? [['delivery', 1], ...release] : [])];
    }
    case 'queue.spawn': {
      const jobs = items[3] as [string, Buffer, unknown[]][];
      return items.with(
        3,
        jobs.map(([queue, body, options]) => [queue, body, [...options, ['parent', [0, 'fail']]]]),
      );
    }
    case 'queue.upload':
      return items
        .with(0, markerOf('queue.upload/id') + markerOf(`${target}/@upload`))
        .with(1, (items[3] as Buffer).length);
    case 'queue.restore':
      return items.with(
        2,
        (items[2] as [number, unknown][]).map(([, record]) => [2, record]),
      );
    default:
      return argument;
  }
}
