/** Hands a recording to the screen, in place of a terminal on its cluster. */
import { ConcordError } from '../../protocol/errors.js';
import { allGroupNames, routeQueue } from '../../protocol/groups.js';
import { complete, tryParseCommand, usageForLine } from '../grammar/index.js';
import type { Context, Groups } from './call.js';
import type { ScreenContext } from './context.js';
import { execute } from './execute.js';
import { OwnLocks } from './own-locks.js';
import type { Recording } from './recording.js';
import { fileOf } from './recording-file.js';
import { nodesInOrder, shardsOf } from './selectors.js';
import { View } from './view.js';

/** The context of a screen that shows a recording. Words that ask a cluster say that there is none. */
export function replayContext(recording: Recording, ascii: boolean): ScreenContext {
  const last = recording.stateAt(recording.to);
  const shards = shardsOf(last);
  const groups: Groups = { groups: allGroupNames(shards), groupOf: (name = '') => routeQueue(name, shards).group };
  const nobody = async (): Promise<never> => {
    throw new ConcordError(
      'USAGE',
      'this command needs a cluster: only `focus`, `save` and `help` work in a recording',
    );
  };
  const view = new View();
  view.choose({ focus: recording.focus });
  const context: Context = {
    cluster: nobody,
    keeper: nobody,
    groups: () => groups,
    recorded() {
      recording.focus = view.focus;
      return fileOf(recording);
    },
    view,
    locks: new OwnLocks(),
    options: { timeout_ms: 1000, readonly: false },
  };
  return {
    title: last.title,
    grammar: { complete, hint: usageForLine },
    history: { load: async () => [], add: () => {} },
    view,
    options: { ascii, readonly: false },
    recording,
    over: true,
    observe: () => () => {},
    names: () => ({ nodes: nodesInOrder(last).map(({ id }) => id), groups: groups.groups, heldLocks: [] }),
    session: () => last.session,
    heldLocks: () => [],
    onNotice: () => () => {},
    confirm: () => null,
    leaves: (line) => tryParseCommand(line)?.word === 'exit',
    execute: (line, signal, progress) => execute(line, { ...context, progress }, signal),
    stops: () => [],
    leave: async () => {},
  };
}
