/** The error for a local cluster in which no node is running. */
import type { ConcordError } from '../../protocol/errors.js';
import { AdviceError, advice, joinText, suggest } from '../syntax/advice.js';
import type { LocalNode, NodeAction, ProcessState } from './types.js';

const REMEDIES: Partial<Record<ProcessState, NodeAction>> = { stopped: 'start', killed: 'start', paused: 'resume' };

export function noNodeRunningError(nodes: readonly LocalNode[]): ConcordError {
  const states = nodes.map(({ id, state, reason }) => `${id} is ${state}${reason === '' ? '' : `: ${reason}`}`);
  const remedies = nodes.flatMap(({ id, state }) =>
    state in REMEDIES ? advice`run ${suggest(`${REMEDIES[state]} ${id}`)}` : [],
  );
  return new AdviceError(
    'START_FAILED',
    advice`no node is running: ${joinText([...states, ...remedies.slice(0, 1)], '; ')}`,
  );
}
