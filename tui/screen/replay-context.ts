/** Provides the TUI with a recording in place of a live cluster. */
import { ConcordError } from '../../protocol/errors.js';
import { allGroupNames, routeQueue } from '../../protocol/schema/routing.js';
import { complete, tryParseCommand, usageForLine } from '../commands/parser/index.js';
import { executeLine } from '../commands/runtime/execute.js';
import type { CommandContext, GroupDirectory } from '../connection/command-call.js';
import { OwnLocks } from '../connection/own-locks.js';
import { TargetSelection } from '../connection/selection.js';
import type { Recording } from './recording/recording.js';
import { encodeRecording } from './recording/recording-file.js';
import type { ScreenContext } from './screen-context.js';
import { shardCount, sortedNodes } from './state/selectors.js';

export function createReplayContext(recording: Recording, ascii: boolean): ScreenContext {
  const finalState = recording.stateAt(recording.endTime);
  const shards = shardCount(finalState);
  const groups: GroupDirectory = {
    groups: allGroupNames(shards),
    groupOf: (name?: string) => routeQueue(name ?? '', shards).group,
  };
  const rejectNoCluster = async (): Promise<never> => {
    throw new ConcordError(
      'USAGE',
      'this command needs a cluster: only `focus`, `panel`, `tail`, `rewind`, `clear`, `save`, `replay` and `help` work in a recording',
    );
  };
  const selection = new TargetSelection();
  selection.select({ focus: recording.focus });
  const context: CommandContext = {
    cluster: rejectNoCluster,
    supervisor: rejectNoCluster,
    groups: () => groups,
    exportRecording() {
      recording.focus = selection.focus;
      return encodeRecording(recording);
    },
    view: selection,
    locks: new OwnLocks(),
    options: { timeout_ms: 1000, readonly: false },
  };
  return {
    title: finalState.title,
    grammar: { complete, hint: usageForLine },
    history: { load: async () => [], add: () => {} },
    view: selection,
    options: { ascii, readonly: false },
    recording,
    isReplay: true,
    observe: () => () => {},
    names: () => ({ nodes: sortedNodes(finalState).map(({ id }) => id), groups: groups.groups, heldLocks: [] }),
    session: () => finalState.session,
    heldLocks: () => [],
    onNotice: () => () => {},
    confirmationFor: () => null,
    isQuitCommand: (line) => tryParseCommand(line)?.word === 'exit',
    execute: (line, signal, onProgress) => executeLine(line, { ...context, onProgress }, signal),
    nodesStoppedOnExit: () => [],
    close: async () => {},
  };
}
