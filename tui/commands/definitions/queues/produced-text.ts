/** The result text of `produce`, which differs for unique jobs. */

interface ProducedMessage {
  readonly queue: string;
  readonly id: number;
  readonly duplicate: boolean;
  readonly replaced: number | null;
  readonly blockedBy: number | null;
}

export function describeProduced({ queue, id, duplicate, replaced, blockedBy }: ProducedMessage): string {
  if (duplicate) return `duplicate of message ${id} in queue ${queue}: nothing was added`;
  const replacing = replaced ? `, replacing message ${replaced}` : '';
  return `added message ${id} to queue ${queue}${replacing}${blockedBy ? `; it runs after message ${blockedBy}` : ''}`;
}
