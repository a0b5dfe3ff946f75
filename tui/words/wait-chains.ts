/** Draws who waits for whom: below each owner of a lock, one step further in, stand the owners that wait for it. */
import { escapeHidden } from '../grammar/write.js';

/** An owner on one side of a wait. `mode` is that in which it holds the lock or asks for it; null: it holds nothing, and only stands earlier in line. */
export interface Party {
  readonly session: number;
  /** The name of its client; null when the session has ended meanwhile. */
  readonly client: string | null;
  readonly owner: number;
  readonly mode: string | null;
}

/** `waiter` waits for `holder` because of a lock. */
export interface Edge {
  readonly waiter: Party;
  readonly holder: Party;
  readonly lock: string;
}

/** A line for each owner that does not wait itself, and below it a line for each wait. What hangs on an owner is drawn only the first time. */
export function chainLines(edges: readonly Edge[]): string[] {
  if (edges.length === 0) return ['no lock has waiters'];
  const nameOf = namesIn(edges);
  const waiting = new Map<string, Edge[]>();
  for (const edge of edges) waiting.set(nameOf(edge.holder), [...(waiting.get(nameOf(edge.holder)) ?? []), edge]);
  const waiters = new Set(edges.map(({ waiter }) => nameOf(waiter)));
  const ends = [...waiting.keys()].filter((owner) => !waiters.has(owner));
  const drawing: Drawing = { waiting, nameOf, drawn: new Set(), lines: [] };
  for (const owner of ends) draw(owner, `${owner}${holdsText(waiting.get(owner) ?? [])}`, 0, drawing);
  // A circle has no end. The cluster leaves none, but an answer that was cut may look like one.
  for (const owner of waiting.keys()) if (!drawing.drawn.has(owner)) draw(owner, owner, 0, drawing);
  return drawing.lines;
}

/** The locks that an owner holds and others wait for. */
function holdsText(edges: readonly Edge[]): string {
  const held = edges.filter(({ holder }) => holder.mode !== null);
  const locks = new Set(held.map(({ holder, lock }) => `${escapeHidden(lock)}${inMode(holder.mode)}`));
  return locks.size === 0 ? '' : ` holds ${[...locks].join(', ')}`;
}

interface Drawing {
  /** The edges that end at each owner. */
  readonly waiting: ReadonlyMap<string, readonly Edge[]>;
  readonly nameOf: (party: Party) => string;
  readonly drawn: Set<string>;
  readonly lines: string[];
}

function draw(owner: string, text: string, depth: number, drawing: Drawing): void {
  const { waiting, nameOf, drawn, lines } = drawing;
  const edges = waiting.get(owner) ?? [];
  const again = drawn.has(owner) && edges.length > 0;
  lines.push(`${'  '.repeat(depth)}${text}${again ? ', as above' : ''}`);
  if (again) return;
  drawn.add(owner);
  for (const { waiter, holder, lock } of edges) {
    const name = nameOf(waiter);
    const why = holder.mode === null ? `queued behind ${owner}` : `held by ${owner}${inMode(holder.mode)}`;
    draw(name, `${name} waits for ${escapeHidden(lock)}${inMode(waiter.mode)}, ${why}`, depth + 1, drawing);
  }
}

/** Names owners by their clients. An owner has its numbers too when its client has several owners in the drawing. */
function namesIn(edges: readonly Edge[]): (party: Party) => string {
  const owners = new Map<string | null, Set<string>>();
  for (const { client, session, owner } of edges.flatMap(({ waiter, holder }) => [waiter, holder]))
    owners.set(client, (owners.get(client) ?? new Set()).add(`${session}/${owner}`));
  return ({ client, session, owner }) => {
    if (client === null) return `${session}/${owner}`;
    const name = escapeHidden(client);
    return owners.get(client)?.size === 1 ? name : `${name} (${session}/${owner})`;
  };
}

function inMode(mode: string | null): string {
  return mode === null ? '' : ` (${mode})`;
}
