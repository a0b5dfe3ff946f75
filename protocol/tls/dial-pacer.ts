/**
 * Limits the TLS connections that the clients of a thread start in one event loop iteration. If a thousand clients
 * reconnected at once, their handshakes would block the loop for seconds, and delay the keepalives on healthy links.
 *
 * The keepalive thread receives `createDialPacer` as source text, so it must use only its arguments.
 */

/** Calls `start` in its turn. Returns a function that withdraws `start`, and returns true if it was still waiting. */
export type DialPacer = (start: () => void, hasPriority: boolean) => () => boolean;

export function createDialPacer(setImmediate: (task: () => void) => unknown): DialPacer {
  const DIALS_PER_ITERATION_MAX = 4;
  const priorityLine = new Set<() => void>();
  const normalLine = new Set<() => void>();
  let isScheduled = false;

  function scheduleTurn(): void {
    if (isScheduled) return;
    isScheduled = true;
    setImmediate(runTurn);
  }

  function runTurn(): void {
    isScheduled = false;
    if (priorityLine.size + normalLine.size > DIALS_PER_ITERATION_MAX) scheduleTurn();
    for (let count = 0; count < DIALS_PER_ITERATION_MAX; count++) {
      const line = priorityLine.size > 0 ? priorityLine : normalLine;
      const [start] = line;
      if (start === undefined) return;
      line.delete(start);
      start();
    }
  }

  return (start, hasPriority) => {
    const line = hasPriority ? priorityLine : normalLine;
    line.add(start);
    scheduleTurn();
    return () => line.delete(start);
  };
}
