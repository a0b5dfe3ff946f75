/** Provides the TUI with a live cluster, by adapting a `ClusterHandle` to `ScreenContext`. */

import { Client } from '../../protocol/client/cluster.js';
import type { NodeEvent } from '../../protocol/client/types.js';
import { clientOf } from '../commands/parser/client-prefix.js';
import { addYesFlag, needsConfirmation } from '../commands/parser/confirm.js';
import { complete, type ParsedCommand, tryParseCommand, usageForLine } from '../commands/parser/index.js';
import { describeLoss, executeLine } from '../commands/runtime/execute.js';
import { executeAtPrompt } from '../commands/runtime/prompt-clients.js';
import type { ClusterHandle } from '../connection/cluster-handle.js';
import { describeLockEvent } from '../connection/own-locks.js';
import { TargetSelection } from '../connection/selection.js';
import { compareNames } from '../syntax/names.js';
import { describeDeletion } from './deletion-count.js';
import { Recording } from './recording/recording.js';
import { encodeRecording } from './recording/recording-file.js';
import type { HistoryFile, ScreenContext } from './screen-context.js';
import { shortenLine } from './state/output-reducer.js';
import type { Confirmation } from './state/screen-state.js';

export interface ScreenOptions {
  readonly title: string;
  /** If true, the header shows `title` even after the nodes have reported the cluster's own name. */
  readonly keepsTitle?: boolean;
  readonly history: HistoryFile;
  readonly ascii: boolean;
  readonly readonly: boolean;
}

export function createLiveContext(handle: ClusterHandle, options: ScreenOptions): ScreenContext {
  const { context } = handle;
  const { supervisor, clients } = handle;
  const recording = new Recording();
  const exportRecording = () => {
    recording.focus = context.view.focus;
    return encodeRecording(recording);
  };
  return {
    title: options.title,
    grammar: { complete, hint: usageForLine },
    history: options.history,
    view: context.view,
    options: { ascii: options.ascii, readonly: options.readonly },
    recording,
    observe(listener) {
      return observeWhenConnected(handle, (news) => {
        if (!options.readonly && canSeparateShards(news) && handle.cluster instanceof Client)
          handle.cluster.openSession();
        listener(options.keepsTitle ? withClusterName(news, options.title) : news);
      });
    },
    ...(supervisor === undefined
      ? {}
      : {
          watchProcesses(listener) {
            listener(supervisor.nodes);
            return supervisor.watch(listener);
          },
        }),
    cluster: () => context.cluster(),
    clients,
    names() {
      const members = handle.cluster?.members ?? supervisor?.nodes ?? [];
      const nodes = members
        .map((member) => member.id)
        .filter((id) => id !== '')
        .sort(compareNames);
      return {
        nodes,
        groups: handle.cluster?.groups ?? [],
        heldLocks: context.locks.names,
        heldLocksByClient: clients.heldLocksByClient,
      };
    },
    session: () => handle.cluster?.session ?? { id: 0, state: 'none' },
    heldLocks: () => context.locks.names,
    onNotice(listener) {
      const cleanups = [
        context.locks.onEvent((event) => listener(describeLockEvent(event))),
        clients.onNotice(listener),
      ];
      return () => {
        for (const stop of cleanups) stop();
      };
    },
    confirmationFor: (line) => confirmationFor(tryParseCommand(line)),
    async readCountedConfirmation(line) {
      const command = tryParseCommand(line);
      if (command === null) return null;
      const effect =
        (await describeDeletion(command, () => context.cluster()).catch(() => null)) ??
        (await describeLoss(command, context, new AbortController().signal));
      return effect && `${shortenLine(line.trim())}: ${effect}; ${describeFinality(command)}`;
    },
    isQuitCommand: (line) => clientOf(line) === undefined && tryParseCommand(line)?.word === 'exit',
    execute(line, signal, onProgress, selection = {}, onWait = undefined) {
      const isOverridden = Object.keys(selection).length > 0;
      const view = isOverridden ? Object.assign(new TargetSelection(), context.view, selection) : context.view;
      const lineContext = { ...context, view, onProgress, onMeter: onProgress, onWait, exportRecording };
      return executeLine(line, lineContext, signal, executeAtPrompt);
    },
    nodesStoppedOnExit: () => handle.nodesStoppedOnExit,
    close: () => handle.close(),
  };
}

/** True if a partition can separate a shard from group `c`. Such a shard serves only sessions that were already open. */
function canSeparateShards(news: NodeEvent): boolean {
  if (news.kind !== 'status') return false;
  const { members = [], replicas = members.length } = news.state;
  return members.length > replicas;
}

function withClusterName(news: NodeEvent, cluster: string): NodeEvent {
  return news.kind === 'status' && news.state.cluster ? { ...news, state: { ...news.state, cluster } } : news;
}

/** Observes the cluster once it is connected. If connecting fails, retries whenever a local node changes state. */
function observeWhenConnected(handle: ClusterHandle, listener: (event: NodeEvent) => void): () => void {
  let isStopped = false;
  let unsubscribe = () => {};
  const tryObserve = () => {
    unsubscribe();
    unsubscribe = () => {};
    handle.context.cluster().then(
      (cluster) => {
        if (!isStopped) unsubscribe = cluster.observe(listener);
      },
      () => {
        // The connection error is ignored here, because commands report it.
        if (!isStopped) unsubscribe = handle.supervisor?.watch(tryObserve) ?? unsubscribe;
      },
    );
  };
  tryObserve();
  return () => {
    isStopped = true;
    unsubscribe();
  };
}

function describeFinality(command: ParsedCommand): string {
  const isRevertible = command.word === 'rm' && command.flags.purge === undefined;
  return isRevertible ? '`revert` can restore only one file at a time' : 'this cannot be undone';
}

function confirmationFor(command: ParsedCommand | null): Confirmation | null {
  if (command === null || !needsConfirmation(command)) return null;
  const effect = command.word === 'drill' ? 'injects real faults into this cluster' : describeFinality(command);
  return { text: `${shortenLine(command.line.trim())}: ${effect}`, line: addYesFlag(command) };
}
