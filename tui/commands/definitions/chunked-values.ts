/** How CLI commands treat the job bodies and results that are stored in chunks. */
import type { Client } from '../../../protocol/client/cluster.js';
import type { JobPart } from '../../../protocol/client/queues/queue-inspector.js';
import { problemOf } from '../../../protocol/client/session/call-errors.js';
import { decodePlainBody } from '../../../protocol/encoding/body-value.js';
import { ConcordError } from '../../../protocol/errors.js';
import { parseReference } from '../../../protocol/schema/chunked-values.js';
import type { CommandCall } from '../../connection/command-call.js';

/** A removed message has no other copy, so its download outlasts a failover, whatever the command's timeout is. */
const REMOVED_DOWNLOAD_MS = 300_000;

export const sizeHelp = (part: JobPart) =>
  `\n\`${part}Bytes\`: added if a ${part} is stored in chunks. It has the size, and \`${part}\` is null.`;

export function noteOmitted(call: CommandCall): void {
  call.notes.add('only the size of a large body or result is shown: in a shell, the command `job` prints the value');
}

/** Returns the column `bodyBytes` or `resultBytes` of a row by its position, only if one of the rows has a size. */
export function sizeColumn(part: JobPart, sizes: readonly unknown[], call: CommandCall): (index: number) => object {
  if (sizes.every((size) => size === undefined)) return () => ({});
  noteOmitted(call);
  return (index) => ({ [`${part}Bytes`]: sizes[index] ?? null });
}

/** Decodes the body of a message that has left its queue without an acknowledgement. */
export async function loadRemovedBody(queue: string, stored: Buffer, call: CommandCall): Promise<unknown> {
  const reference = parseReference(stored);
  if (reference === undefined) return decodePlainBody(stored);
  try {
    const cluster = (await call.cluster()) as Client;
    const body = await cluster.download(queue, stored, call.callOptions(undefined, REMOVED_DOWNLOAD_MS));
    // The end of the session also frees the chunks.
    cluster.request('queue.release_value', [reference.id, 'download'], { queue }).catch(() => {});
    return decodePlainBody(body);
  } catch (error) {
    if (!(error instanceof ConcordError)) throw error;
    const message = `the messages were removed from queue ${queue}, but a large body did not arrive (${problemOf(error)}): to prevent such a loss, use \`consume\` and \`ack\``;
    throw new ConcordError(error.code, message, { definite: false });
  }
}
