/** A client on a machine without a node. It has only a secret, from CONCORD_SECRET, and the address of one member. */
import { connect } from '../../protocol/client/index.js';

const [address = '', count = '0'] = process.argv.slice(2);
const cluster = await connect({ nodes: [address], secret: process.env['CONCORD_SECRET'] ?? '', timeout_ms: 30_000 });
const refused = await cluster
  .queue('mail')
  .produce('spam')
  .then(
    () => 'nothing',
    (error: Error) => error.message,
  );
const jobs = cluster.queue<number>('jobs');
const seen: number[] = [];
const producing = (async () => {
  for (let i = 0; i < Number(count); i++) await jobs.produce(i, { timeout_ms: 60_000 });
})();
while (seen.length < Number(count)) {
  const job = await jobs.dequeue({ wait_ms: 1000, timeout_ms: 60_000 });
  if (job != null) seen.push(job.body as number);
}
await producing;
process.stdout.write(`${JSON.stringify({ refused, seen })}\n`);
await cluster.close();
