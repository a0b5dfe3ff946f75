/** The group that a command is about: the one that it names, else the one in focus. */
import { ConcordError } from '../../protocol/errors.js';
import type { Call } from './call.js';
import { AUTO } from './view.js';

/** The group that `name` is or lives in. @throws ConcordError NO_SUCH_GROUP */
export async function groupNamed(name: string, call: Call): Promise<string> {
  const known = await call.groups();
  const { groups } = known;
  if (!/^(?:c|s\d+)$/.test(name)) return known.groupOf(name);
  if (groups.includes(name)) return name;
  throw new ConcordError('NO_SUCH_GROUP', `unknown Raft group ${name}; the last group is ${groups.at(-1)}`, {
    details: { group: name },
  });
}

/** The group `named`, or else the one in focus: while nobody chose any, that of the queue `default`. */
export async function groupShown(named: string | undefined, call: Call): Promise<string> {
  const { focus } = call.view;
  if (named !== undefined) return groupNamed(named, call);
  return focus === AUTO ? (await call.groups()).groupOf() : focus;
}
