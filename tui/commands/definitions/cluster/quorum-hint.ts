/** Names the commands that restore a lost quorum. */

import { Client } from '../../../../protocol/client/cluster.js';
import { CODES, ConcordError } from '../../../../protocol/errors.js';
import { describeQuorumLoss, type QuorumLoss, quorumLossOf } from '../../../../protocol/schema/quorum.js';
import type { CommandCall } from '../../../connection/command-call.js';
import { pollUntil } from '../../../platform/control-flow.js';
import type { LocalNode, ProcessState } from '../../../supervisor/types.js';
import { AdviceError, advice, errorTextOf, joinText, suggest, type Text } from '../../../syntax/advice.js';
import { formatList } from '../../../syntax/names.js';

/** A new client has the evidence for a lost quorum within this time. */
const EVIDENCE_WAIT_MS = 1000;
const EVIDENCE_POLL_MS = 50;

const REMEDY_BY_STATE: Partial<Record<ProcessState, string>> = {
  stopped: 'start',
  killed: 'start',
  failed: 'start',
  paused: 'resume',
};

/** Returns any error that reports no lost quorum unchanged. Never rejects. */
export async function withQuorumHint(thrown: unknown, call: CommandCall): Promise<unknown> {
  if (!(thrown instanceof ConcordError)) return thrown;
  const error = await withCause(thrown, call);
  const loss = quorumLossOf(error);
  if (loss === undefined) return error;
  const supervisor = await call.supervisor().catch(() => null);
  const { code, definite, details } = error;
  const hint = joinText([describeRemedy(loss, supervisor?.nodes), ...(definite ? [] : [CODES.TIMEOUT.hint])], ' ');
  return new AdviceError(code, errorTextOf(error), { definite, details, hint });
}

/** A command that looks for a leader itself, such as `transfer`, knows only that it has found none. */
async function withCause(error: ConcordError, call: CommandCall): Promise<ConcordError> {
  const { code, definite, details } = error;
  const { group } = details;
  if (code !== 'NO_LEADER' || typeof group !== 'string' || quorumLossOf(error) !== undefined) return error;
  const cluster = await call.cluster().catch(() => null);
  const blocker = cluster instanceof Client ? cluster.findSendBlocker(group) : undefined;
  const quorum = blocker && quorumLossOf(blocker);
  if (quorum === undefined) return error;
  return new AdviceError(code, advice`${errorTextOf(error)}: ${describeQuorumLoss(quorum)}`, {
    definite,
    details: { ...details, quorum },
  });
}

/** Warns that a result is one node's copy of a Raft group without a leader, and names a lost quorum. */
export async function describeLeaderlessCopy(group: string, node: string, call: CommandCall): Promise<Text[]> {
  const cluster = await call.cluster();
  const findBlocker = () => (cluster instanceof Client ? cluster.findSendBlocker(group) : undefined);
  const findLoss = () => quorumLossOf(findBlocker() ?? {});
  await pollUntil(() => findBlocker() === undefined || findLoss() !== undefined, EVIDENCE_WAIT_MS, EVIDENCE_POLL_MS);
  const [blocker, loss] = [findBlocker(), findLoss()];
  if (blocker === undefined) return [];
  const source = `This is the copy on ${node}, whose last entries may not be committed`;
  if (loss === undefined) return [`${source}: ${blocker.message}.`];
  return [advice`${source}. ${describeQuorumLoss(loss)}. ${describeRemedy(loss, (await call.supervisor())?.nodes)}`];
}

/** `local` is undefined if the cluster has no local supervisor. */
export function describeRemedy(
  { needed, available, unreachable, separated }: QuorumLoss,
  local: readonly Pick<LocalNode, 'id' | 'state'>[] | undefined,
): Text {
  if (local === undefined) {
    const processes = unreachable.length === 0 ? '' : `concord-node on ${formatList(unreachable)}, and `;
    return advice`Check ${processes}the network between the nodes. For details, run ${suggest('health')}.`;
  }
  const missing = needed - available.length;
  const commands = local.flatMap(({ id, state }) =>
    unreachable.includes(id) && REMEDY_BY_STATE[state] ? [suggest(`${REMEDY_BY_STATE[state]} ${id}`)] : [],
  );
  if (commands.length >= missing)
    return advice`Run ${missing === 1 ? joinText(commands, ' or ') : joinText(commands.slice(0, missing), ' and ')}.`;
  const health = advice`${suggest('health')} for details`;
  const last = separated.length === 0 ? health : advice`${suggest('heal')} to end injected faults, or ${health}`;
  return advice`Run ${joinText([...commands, last], ' and ')}.`;
}
