/** A producer or worker of the soak test `large-jobs`. It reports each job to its parent, with a hash of its body. */
import { createHash, randomBytes } from 'node:crypto';
import { connect } from '../../../protocol/client/index.js';

export interface ClientConfig {
  readonly role: 'producer' | 'worker';
  readonly nodes: readonly string[];
  readonly queue: string;
  readonly size: number;
  /** The number of jobs that a producer adds. */
  readonly count: number;
}

export type JobReport = readonly [event: 'sending' | 'added' | 'received', hash: string];

const { role, nodes, queue: name, size, count } = JSON.parse(process.argv[2] as string) as ClientConfig;
const hashOf = (body: Buffer) => createHash('sha256').update(body).digest('hex');
const report = (...message: JobReport) => new Promise<void>((resolve) => process.send?.(message, () => resolve()));

process.on('disconnect', () => process.exit());
const queue = (await connect({ nodes, timeout_ms: 120_000 })).queue<Buffer>(name);
if (role === 'worker') await queue.work((body) => report('received', hashOf(body)), { concurrency: 2 });
else
  for (let i = 0; i < count; i++) {
    const body = randomBytes(size);
    const hash = hashOf(body);
    await report('sending', hash);
    await queue.produce(body);
    await report('added', hash);
  }
