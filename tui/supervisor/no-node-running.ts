/** The error for a local cluster in which no node is running. */
import { ConcordError } from '../../protocol/errors.js';
import type { LocalNode, NodeAction, ProcessState } from './types.js';

const REMEDIES: Partial<Record<ProcessState, NodeAction>> = { stopped: 'start', killed: 'start', paused: 'resume' };

export function noNodeRunningError(nodes: readonly LocalNode[]): ConcordError {
  const states = nodes.map(({ id, state, reason }) => `${id} is ${state}${reason === '' ? '' : `: ${reason}`}`);
  const [remedy = []] = nodes.flatMap(({ id, state }) =>
    state in REMEDIES ? `run \`concord ${REMEDIES[state]} ${id}\`` : [],
  );
  return new ConcordError('START_FAILED', `no node is running: ${states.concat(remedy).join('; ')}`);
}
