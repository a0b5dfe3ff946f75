/** Decides which of the nodes in a command such as `start n1 n2` need that command. Pure. */
import { CODES } from '../../../protocol/errors.js';
import { AdviceError, advice, suggest } from '../../syntax/advice.js';
import { formatList } from '../../syntax/names.js';

export type ProcessCondition = 'running' | 'paused' | 'down';

interface Transition {
  readonly goal: ProcessCondition;
  /** The condition that the command cannot change, and the command that makes such a node run. */
  readonly obstacle?: { readonly condition: ProcessCondition; readonly remedy: string };
}

const TRANSITIONS: Readonly<Partial<Record<string, Transition>>> = {
  start: { goal: 'running', obstacle: { condition: 'paused', remedy: 'resume' } },
  resume: { goal: 'running', obstacle: { condition: 'down', remedy: 'start' } },
  pause: { goal: 'paused', obstacle: { condition: 'down', remedy: 'start' } },
  stop: { goal: 'down' },
  kill: { goal: 'down' },
};

export interface ProcessTargets {
  readonly ids: readonly string[];
  /** Names the nodes that are already in the requested condition; '' if there are none. */
  readonly note: string;
}

/** @throws ConcordError if no node needs the command, or if the command cannot change one of the nodes */
export function selectProcessTargets(
  word: string,
  listed: readonly string[],
  conditionOf: (id: string) => ProcessCondition,
): ProcessTargets {
  const transition = TRANSITIONS[word];
  if (transition === undefined) return { ids: listed, note: '' };
  const { goal, obstacle } = transition;
  const done = listed.filter((id) => conditionOf(id) === goal);
  const blocked = listed.filter((id) => conditionOf(id) === obstacle?.condition);
  const ids = listed.filter((id) => !done.includes(id) && !blocked.includes(id));
  if (obstacle !== undefined && blocked.length > 0) {
    const remedy = suggest(`${obstacle.remedy} ${blocked.join(' ')}`);
    const rest = suggest(`${word} ${ids.join(' ')}`);
    const hint =
      goal === 'running'
        ? advice`Run ${remedy}${ids.length === 0 ? '' : advice` and ${rest}`}.`
        : advice`Run ${remedy} first${ids.length === 0 ? '' : advice`, or only ${rest}`}.`;
    const reason = `${formatList(blocked)} ${blocked.length === 1 ? 'is' : 'are'} ${obstacle.condition}`;
    throw new AdviceError('NOT_RUNNING', `nothing was done, because ${reason}`, {
      details: { node: blocked[0] },
      hint,
    });
  }
  const note = done.length === 0 ? '' : `${formatList(done)} ${done.length === 1 ? 'was' : 'were'} already ${goal}`;
  if (ids.length > 0) return { ids, note };
  // The code is that of the same command with one node.
  throw new AdviceError(goal === 'down' ? 'NOT_RUNNING' : 'ALREADY', `nothing was done, because ${note}`, {
    details: { node: done[0] },
    hint: CODES.ALREADY.hint,
  });
}
