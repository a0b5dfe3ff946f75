/** Draws who waits for whom: below each owner of a lock, one step further in, stand the owners that wait for it. */
import { escapeHidden } from '../grammar/write.js';

/** An owner on one side of a wait. `mode` is that in which it holds the lock or asks for it; null: it holds nothing, and only stands earlier in line. */
export interface WaitParty {
  readonly session: number;
  /** The name of its client; null when the session has ended meanwhile. */
  readonly client: string | null;
  readonly owner: number;
  readonly mode: string | null;
}

/** `waiter` waits for `holder` because of a lock. */
export interface WaitEdge {
  readonly waiter: WaitParty;
  readonly holder: WaitParty;
  readonly lock: string;
}

/** A line for each owner that does not wait itself, and below it a line for each wait. What hangs on an owner is drawn only the first time. */
export function drawWaitGraph(edges: readonly WaitEdge[]): string[] {
  if (edges.length === 0) return ['no lock has waiters'];
  const nameOf = createOwnerNamer(edges);
  const edgesByHolder = new Map<string, WaitEdge[]>();
  for (const edge of edges)
    edgesByHolder.set(nameOf(edge.holder), [...(edgesByHolder.get(nameOf(edge.holder)) ?? []), edge]);
  const waiters = new Set(edges.map(({ waiter }) => nameOf(waiter)));
  const roots = [...edgesByHolder.keys()].filter((owner) => !waiters.has(owner));
  const drawing: GraphDrawing = { edgesByHolder, nameOf, drawn: new Set(), lines: [] };
  for (const owner of roots)
    drawSubtree(owner, `${owner}${describeHeldLocks(edgesByHolder.get(owner) ?? [])}`, 0, drawing);
  // A circle has no end. The cluster leaves none, but an answer that was cut may look like one.
  for (const owner of edgesByHolder.keys()) if (!drawing.drawn.has(owner)) drawSubtree(owner, owner, 0, drawing);
  return drawing.lines;
}

/** The locks that an owner holds and others wait for. */
function describeHeldLocks(edges: readonly WaitEdge[]): string {
  const held = edges.filter(({ holder }) => holder.mode !== null);
  const locks = new Set(held.map(({ holder, lock }) => `${escapeHidden(lock)}${modeSuffix(holder.mode)}`));
  return locks.size === 0 ? '' : ` holds ${[...locks].join(', ')}`;
}

interface GraphDrawing {
  /** The edges that end at each owner. */
  readonly edgesByHolder: ReadonlyMap<string, readonly WaitEdge[]>;
  readonly nameOf: (party: WaitParty) => string;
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
    drawSubtree(
      name,
      `${name} waits for ${escapeHidden(lock)}${modeSuffix(waiter.mode)}, ${reason}`,
      depth + 1,
      drawing,
    );
  }
}

/** Names owners by their clients. An owner has its numbers too when its client has several owners in the drawing. */
function createOwnerNamer(edges: readonly WaitEdge[]): (party: WaitParty) => string {
  const owners = new Map<string | null, Set<string>>();
  for (const { client, session, owner } of edges.flatMap(({ waiter, holder }) => [waiter, holder]))
    owners.set(client, (owners.get(client) ?? new Set()).add(`${session}/${owner}`));
  return ({ client, session, owner }) => {
    if (client === null) return `${session}/${owner}`;
    const name = escapeHidden(client);
    return owners.get(client)?.size === 1 ? name : `${name} (${session}/${owner})`;
  };
}

function modeSuffix(mode: string | null): string {
  return mode === null ? '' : ` (${mode})`;
}
