/** Follows the logs of the local nodes, including nodes that are added later, and merges their lines. */
import { join } from 'node:path';
import { setImmediate } from 'node:timers/promises';
import { formatSize } from '../format/format.js';
import { delay } from '../platform/control-flow.js';
import type { LocalNode } from '../supervisor/types.js';
import { type LogLine, tailLog } from './log-tail.js';
import { MergedLogView } from './log-view.js';

const BATCH_INTERVAL_MS = 100;

/** Reports the local nodes immediately and on every change. Returns a function that unsubscribes. */
export type NodeWatcher = (listener: (nodes: readonly LocalNode[]) => void) => () => void;

/**
 * Yields the latest lines and then the new ones, in batches that are sorted by time, until `signal` is aborted. `node`
 * is null for all nodes. If the caller is too slow, the oldest waiting lines are dropped.
 */
export async function* followNodeLogs(
  watchNodes: NodeWatcher,
  node: string | null,
  signal: AbortSignal,
): AsyncGenerator<readonly LogLine[], void, undefined> {
  const waiting = new MergedLogView();
  const followed = new Set<string>();
  const finished = new AbortController();
  const unwatch = watchNodes((nodes) => {
    for (const local of selectNodes(nodes, node)) {
      if (!followed.has(local.id)) void tailNodeLog(local, waiting, finished.signal);
      followed.add(local.id);
    }
  });
  try {
    for (await delay(BATCH_INTERVAL_MS, signal); !signal.aborted; await delay(BATCH_INTERVAL_MS, signal)) {
      const lines = waiting.takeLines();
      if (lines.length > 0) yield lines;
    }
  } finally {
    unwatch();
    finished.abort();
  }
}

/** Reads the latest lines of `node`, or of all nodes if it is null, oldest first. */
export async function readNodeLogs(nodes: readonly LocalNode[], node: string | null): Promise<readonly LogLine[]> {
  const merged = new MergedLogView();
  await Promise.all(selectNodes(nodes, node).map((local) => tailNodeLog(local, merged, AbortSignal.abort())));
  // The line splitter is a stream, which emits its lines asynchronously.
  await setImmediate();
  return merged.takeLines();
}

function selectNodes(nodes: readonly LocalNode[], node: string | null): readonly LocalNode[] {
  return nodes.filter(({ id }) => node === null || id === node);
}

function tailNodeLog({ id, data }: LocalNode, merged: MergedLogView, signal: AbortSignal): Promise<void> {
  const onSkipped = (bytes: number) => {
    const text = `skipped ${formatSize(bytes)} of this node's log: it grows too fast to display`;
    merged.add({ node: id, level: 40, time: new Date().toISOString(), text });
  };
  return tailLog(join(data, 'node.log'), id, signal, (line) => merged.add(line), onSkipped);
}
