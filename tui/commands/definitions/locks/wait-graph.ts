/** Draws the wait-for graph of locks as a tree, with each waiter indented below the owner that blocks it. */
import { LOCK_MODE_WORDS, type LockMode } from '../../../../protocol/schema/services/locks.js';
import { escapeHidden } from '../../../syntax/format-value.js';

/** A lock owner and the lock mode that it holds or requests; null if it blocks only by being queued first. */
export interface WaitGraphOwner {
  readonly session: number;
  /** The client's name, or null if its session has already ended. */
  readonly client: string | null;
  readonly owner: number;
  readonly mode: LockMode | null;
}

export interface WaitGraphEdge {
  readonly waiter: WaitGraphOwner;
  readonly holder: WaitGraphOwner;
  readonly lock: string;
}

/** Draws one tree for each lock owner that blocks others but is not waiting. A subtree is drawn only once. */
export function drawWaitGraph(edges: readonly WaitGraphEdge[]): string[] {
  if (edges.length === 0) return ['no lock has waiters'];
  const nameOf = createOwnerNamer(edges);
  const edgesByHolder = new Map<string, WaitGraphEdge[]>();
  for (const edge of edges)
    edgesByHolder.set(nameOf(edge.holder), [...(edgesByHolder.get(nameOf(edge.holder)) ?? []), edge]);
  const waiters = new Set(edges.map(({ waiter }) => nameOf(waiter)));
  const roots = [...edgesByHolder.keys()].filter((owner) => !waiters.has(owner));
  const drawing: GraphDrawing = { edgesByHolder, nameOf, drawn: new Set(), lines: [] };
  for (const owner of roots)
    drawSubtree(owner, `${owner}${describeHeldLocks(edgesByHolder.get(owner) ?? [])}`, 0, drawing);
  // A cycle has no root. The cluster prevents deadlocks, but a truncated response can look like a cycle.
  for (const owner of edgesByHolder.keys()) if (!drawing.drawn.has(owner)) drawSubtree(owner, owner, 0, drawing);
  return drawing.lines;
}

function describeHeldLocks(edges: readonly WaitGraphEdge[]): string {
  const held = edges.filter(({ holder }) => holder.mode !== null);
  const locks = new Set(held.map(({ holder, lock }) => `${escapeHidden(lock)}${modeSuffix(holder.mode)}`));
  return locks.size === 0 ? '' : ` holds ${[...locks].join(', ')}`;
}

interface GraphDrawing {
  readonly edgesByHolder: ReadonlyMap<string, readonly WaitGraphEdge[]>;
  readonly nameOf: (party: WaitGraphOwner) => string;
  readonly drawn: Set<string>;
  readonly lines: string[];
}

function drawSubtree(owner: string, text: string, depth: number, drawing: GraphDrawing): void {
  const { edgesByHolder, nameOf, drawn, lines } = drawing;
  const edges = edgesByHolder.get(owner) ?? [];
  const isRepeat = drawn.has(owner) && edges.length > 0;
  lines.push(`${'  '.repeat(depth)}${text}${isRepeat ? ', as above' : ''}`);
  if (isRepeat) return;
  drawn.add(owner);
  for (const { waiter, holder, lock } of edges) {
    const name = nameOf(waiter);
    const reason = holder.mode === null ? `queued behind ${owner}` : `held by ${owner}${modeSuffix(holder.mode)}`;
    const line = `${name} waits for ${escapeHidden(lock)}${modeSuffix(waiter.mode)}, ${reason}`;
    drawSubtree(name, line, depth + 1, drawing);
  }
}

/** Names each owner after its client, adding `session/owner` if the client has several owners in the graph. */
function createOwnerNamer(edges: readonly WaitGraphEdge[]): (party: WaitGraphOwner) => string {
  const owners = new Map<string | null, Set<string>>();
  for (const { client, session, owner } of edges.flatMap(({ waiter, holder }) => [waiter, holder]))
    owners.set(client, (owners.get(client) ?? new Set()).add(`${session}/${owner}`));
  return ({ client, session, owner }) => {
    if (client === null) return `${session}/${owner}`;
    const name = escapeHidden(client);
    return owners.get(client)?.size === 1 ? name : `${name} (${session}/${owner})`;
  };
}

function modeSuffix(mode: LockMode | null): string {
  return mode === null ? '' : ` (${LOCK_MODE_WORDS[mode]})`;
}
