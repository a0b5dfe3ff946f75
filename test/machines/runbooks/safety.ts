/** Tests that the manual's check between two steps passes only when the cluster survives a failure, files included. */
import { setTimeout as sleep } from 'node:timers/promises';
import { verify } from '../../support/report.js';
import type { SimulatedMachine } from '../machine.js';
import { readCodeBlocks } from './code-blocks.js';
import type { Operator } from './operator.js';

export const SAFETY_HEADING = 'Waiting until the cluster is safe';
/** At this rate, the Raft groups move in seconds, and one round of large files takes over a minute. */
export const SLOW_LINK_KBIT = 2000;
/** At this rate, the remaining files still take longer than one poll of the check. */
const FASTER_LINK_KBIT = 100_000;
/** The time for a check that ignores files to pass, once the Raft groups are in place. */
const WRONG_VERDICT_MS = 4000;

/** Runs the manual's check, with a shorter pause between its attempts. */
export function runSafetyCheck(operator: Operator, machine: SimulatedMachine): Promise<unknown> {
  const block = readCodeBlocks('maintenance').find(({ heading }) => heading === SAFETY_HEADING);
  if (block === undefined) throw new Error(`maintenance.md has no commands under "${SAFETY_HEADING}"`);
  return operator.run(machine, `sleep() { command sleep 0.1; }; ${block.text}`);
}

/**
 * Runs `start`, which starts the nodes on `receivers` behind slow links, and returns as soon as `check` has passed. The
 * links stay slow until the Raft groups have been in place for a while, however busy this machine is.
 */
export async function awaitSafety(
  operator: Operator,
  receivers: readonly [SimulatedMachine, ...SimulatedMachine[]],
  start: () => Promise<unknown>,
  check = () => runSafetyCheck(operator, operator.activeMachines.find((m) => !receivers.includes(m)) ?? receivers[0]),
): Promise<void> {
  for (const machine of receivers) machine.limitIncomingBandwidth(SLOW_LINK_KBIT);
  await start();
  const checked = check().then(() => true);
  const placed = operator
    .awaitOutput(receivers[0], 'sudo concord replicas', '4 of 4 shards in place, on 3 nodes each')
    .then(() => sleep(WRONG_VERDICT_MS, false));
  if (await Promise.race([checked, placed])) return;
  verify(
    !receivers.some((machine) => operator.hasLargeFiles(machine)),
    'the Raft groups are in place before the files',
  );
  for (const machine of receivers) machine.limitIncomingBandwidth(FASTER_LINK_KBIT);
  await checked;
}

/**
 * Kills the node on `victim`, and reads all data back without it. Then restarts that node, because the manual's later
 * sections name it. Call this directly after `awaitSafety`, with the machines that had to fetch files.
 */
export async function survive(
  operator: Operator,
  victim: SimulatedMachine,
  receivers: readonly [SimulatedMachine, ...SimulatedMachine[]],
): Promise<void> {
  const areComplete = receivers.every((machine) => operator.hasLargeFiles(machine));
  await operator.crash(victim);
  for (const machine of receivers) machine.limitIncomingBandwidth(null);
  await operator.readBack(receivers[0]);
  // If an earlier node with the files is left, the read alone does not reveal a check that has passed too early.
  verify(areComplete, `the check has waited for the files on ${receivers.map(({ name }) => name).join(' and ')}`);
  await operator.run(victim, 'sudo systemctl start concord-node');
  await operator.awaitOutput(victim, 'sudo concord health', 'healthy');
}
