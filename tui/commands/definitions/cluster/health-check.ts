/** Runs the check of the `health` command, and repeats it for `--wait`. */
import { setTimeout as sleep } from 'node:timers/promises';
import { ConcordError } from '../../../../protocol/errors.js';
import { computeTolerance } from '../../../../protocol/schema/failure-tolerance.js';
import type { CommandCall } from '../../../connection/command-call.js';
import type { ClusterStatus } from '../../../health/cluster-status.js';
import { describeProblems } from '../../../health/problems.js';
import { fetchSettledStatus } from '../../../health/settled-status.js';
import { advice, errorTextOf, suggest } from '../../../syntax/advice.js';

const POLL_INTERVAL_MS = 500;

interface HealthFlags {
  readonly safe?: true;
  readonly wait?: number;
}

interface HealthCheck {
  readonly status: ClusterStatus;
  readonly problems: readonly string[];
}

/**
 * Returns the first check that finds no problem, or else the first that ends after the wait.
 * @throws ConcordError UNREACHABLE if no node responds to the last check; any other error ends the wait at once
 */
export async function awaitHealth({ safe, wait = 0 }: HealthFlags, call: CommandCall): Promise<HealthCheck> {
  const deadline = performance.now() + wait;
  const hasTimeLeft = () => performance.now() < deadline;
  for (;;) {
    try {
      const check = await checkHealth(safe === true, call);
      if (check.problems.length === 0 || !hasTimeLeft()) return check;
      call.reportProgress(`waiting: ${check.problems[0]}`);
    } catch (error) {
      if (!(error instanceof ConcordError) || error.code !== 'UNREACHABLE' || !hasTimeLeft()) throw error;
      call.reportProgress(`waiting: ${call.place.render(errorTextOf(error))}`);
    }
    await call.awaitOrCancel(sleep(Math.max(0, Math.min(POLL_INTERVAL_MS, deadline - performance.now()))), true);
  }
}

async function checkHealth(mustBeSafe: boolean, call: CommandCall): Promise<HealthCheck> {
  const status = await fetchSettledStatus(call);
  const problems = describeProblems(status, call.place);
  if (mustBeSafe && (computeTolerance(status).node_failures_left ?? 0) === 0)
    problems.push(call.place.render(advice`the cluster would not survive a node failure: see ${suggest('status')}`));
  // Those clients could lose their locks if another node stopped now.
  for (const { state } of mustBeSafe ? status.members : [])
    if (state?.awaited_clients) problems.push(`${state.node} is waiting for its clients to reconnect`);
  return { status, problems };
}
