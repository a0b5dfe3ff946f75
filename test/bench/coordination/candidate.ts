/** A process that campaigns and closes its client on request. It answers each request with one time. */
import { type CoordinationClient, connectClient, type Target } from './clients.js';

/** `connect` and `campaign` are answered with the time of their completion, and `close` with the time of its start. */
export type CandidateRequest =
  | { readonly kind: 'connect'; readonly target: Target }
  | { readonly kind: 'campaign'; readonly election: string }
  | { readonly kind: 'close' };

/** Unlike `performance.now()`, this monotonic clock has the same origin in all processes of a machine. */
const readClockMs = () => Number(process.hrtime.bigint() / 1000n) / 1000;

let client: CoordinationClient;

async function handle(request: CandidateRequest): Promise<number> {
  if (request.kind === 'close') {
    const startedAt = readClockMs();
    await client.close();
    return startedAt;
  }
  if (request.kind === 'connect') client = await connectClient(request.target);
  else await client.campaign(request.election);
  return readClockMs();
}

process.on('message', async (request: CandidateRequest) => process.send?.(await handle(request)));
process.on('disconnect', () => process.exit());
