/** How CLI commands treat the job bodies and results that are stored in chunks. */
import type { JobPart } from '../../../../protocol/client/queues/queue-inspector.js';
import type { CommandCall } from '../../../connection/command-call.js';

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
