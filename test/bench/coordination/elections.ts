/** Measures the time from the start of the leader's graceful close until its successor leads, in two processes. */
import { type ChildProcess, fork } from 'node:child_process';
import { once } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import type { CandidateRequest } from './candidate.js';
import type { Target } from './clients.js';

/** Time for the successor to start waiting. etcd activates a watch of a past revision only every 100 ms. */
const SETTLE_MS = 300;

/** The processes serve all measurements, so that their code is compiled. Each campaign uses a new client. */
export class CandidateProcesses {
  readonly #processes: readonly [ChildProcess, ChildProcess];

  /** The processes exit with this process. `onError` is called if one exits earlier. */
  constructor(onError: (error: Error) => void) {
    const start = () =>
      fork(new URL('./candidate.js', import.meta.url)).on('exit', (code, signal) =>
        onError(new Error(`a candidate's process exited with ${signal ?? `code ${code}`}`)),
      );
    this.#processes = [start(), start()];
  }

  /** Returns the duration of each handover in milliseconds. @throws Error if both candidates lead at once */
  async measureHandovers(target: Target, election: string, duration_ms: number): Promise<number[]> {
    let [leader, successor] = this.#processes;
    await request(leader, { kind: 'connect', target });
    await request(leader, { kind: 'campaign', election });
    const latencies: number[] = [];
    const endsAt = performance.now() + duration_ms;
    do {
      await request(successor, { kind: 'connect', target });
      const [electedAt, closedAt] = await Promise.all([
        request(successor, { kind: 'campaign', election }),
        sleep(SETTLE_MS).then(() => request(leader, { kind: 'close' })),
      ]);
      if (electedAt < closedAt) throw new Error(`election ${election} had two leaders on ${target.system}`);
      latencies.push(electedAt - closedAt);
      [leader, successor] = [successor, leader];
    } while (performance.now() < endsAt);
    await request(leader, { kind: 'close' });
    return latencies;
  }
}

async function request(candidate: ChildProcess, message: CandidateRequest): Promise<number> {
  candidate.send(message);
  const [time_ms] = await once(candidate, 'message');
  return time_ms as number;
}
