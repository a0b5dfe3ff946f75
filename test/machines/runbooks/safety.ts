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
/** Longer than the pause between two attempts of any check in the manual. */
const CHECK_PAUSE_MS = 2000;

function runSafetyCheck(operator: Operator, machine: SimulatedMachine): Promise<string> {
  const block = readCodeBlocks('maintenance').find(({ heading }) => heading === SAFETY_HEADING);
  if (block === undefined) throw new Error(`maintenance.md has no commands under "${SAFETY_HEADING}"`);
  return operator.run(machine, block.text);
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
  const checked = check();
  const isComplete = (machine: SimulatedMachine) => operator.hasLargeFiles(machine);
  if ((await Promise.race([checked, awaitRaftGroups(operator, receivers[0])])) === undefined) {
    verify(!receivers.some(isComplete), 'the Raft groups are in place before the files');
    for (const machine of receivers) machine.limitIncomingBandwidth(FASTER_LINK_KBIT);
  }
  await checked;
  verify(receivers.every(isComplete), 'the check has waited for the files on each node');
}

/** Waits until the Raft groups survive a failure, and then until a check that ignores files would have passed. */
async function awaitRaftGroups(operator: Operator, machine: SimulatedMachine): Promise<void> {
  await operator.awaitOutput(machine, `sudo concord replicas --json | grep '"placed":4,'`, '"memory_write_failures":1');
  await sleep(CHECK_PAUSE_MS);
  // On a busy machine, the check's commands are slow. These take as long as the rest of one attempt and another.
  await operator.awaitOutput(machine, 'for i in 1 2 3 4; do sudo concord status; done', 'survives');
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
  await operator.crash(victim);
  for (const machine of receivers) machine.limitIncomingBandwidth(null);
  await operator.readBack(receivers[0]);
  await operator.run(victim, 'sudo systemctl start concord-node');
  await operator.awaitOutput(victim, 'sudo concord health', 'healthy');
}
