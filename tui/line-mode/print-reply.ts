/** Prints a reply in line mode. */
import { clientOf } from '../commands/parser/client-prefix.js';
import type { ParsedCommand } from '../commands/parser/command-lookup.js';
import { renderJson, renderMetadata, renderRawText, renderText } from '../commands/runtime/render.js';
import type { Reply } from '../commands/runtime/reply.js';
import { isReplyOnlyCopy, rawValuesOf } from '../commands/runtime/reply-presentation.js';
import { CELL_LENGTH_MAX } from '../format/table.js';
import { formatTrace } from '../format/trace-lines.js';
import { escapeHidden, renderRaw } from '../syntax/format-value.js';
import type { OutputWriter } from './output-writer.js';

export interface PrintOptions {
  /** The writer for command replies only, normally standard output. */
  readonly out: OutputWriter;
  /** The writer for prompts, errors and other messages to the user, normally standard error. */
  readonly messageWriter: OutputWriter;
  readonly json: boolean;
  readonly showsMetadata: boolean;
  /** True if replies go to a terminal, in which case control characters are escaped and long cells truncated. */
  readonly isTty: boolean;
}

/** Prints the result to standard output. Notes, and errors except with `--json`, go to standard error. */
export async function printReply(reply: Reply, command: ParsedCommand | null, options: PrintOptions): Promise<void> {
  const { out, messageWriter } = options;
  const client = clientOf(reply.command);
  const isJson = options.json || command?.flags.json === true;
  if (isJson) await out.writeLine(renderJson(reply));
  else if (reply.error !== null) await messageWriter.writeLine(nameLines(client, renderText(reply, null)));
  else if (command !== null) await printResult(reply, command, options);
  if (reply.trace !== undefined && !isJson) {
    // With `--raw`, keep the trace off standard output, so that a script gets only the value.
    const traceOutput = command?.flags.raw === true ? messageWriter : out;
    for (const line of formatTrace(reply.trace)) await traceOutput.writeLine(nameLines(client, escapeHidden(line)));
  }
  for (const note of reply.notes ?? []) await messageWriter.writeLine(nameLines(client, escapeHidden(note)));
  if (options.showsMetadata && !isJson) await messageWriter.writeLine(renderMetadata(reply));
}

function printResult(reply: Reply, command: ParsedCommand, { out, isTty }: PrintOptions): Promise<void> {
  const values = rawValuesOf(command, reply);
  if (values !== null)
    return isTty ? out.writeLine(renderRawText(values)) : out.write(renderRaw(values), () => renderRawText(values));
  const cell_max = isTty && !isReplyOnlyCopy(command) ? CELL_LENGTH_MAX : undefined;
  return out.writeLine(nameLines(command.client, renderText(reply, command.word, cell_max)));
}

/** Starts each line of `text` with the name of its client, if it has one. */
export function nameLines(client: string | undefined, text: string): string {
  return client === undefined || text === '' ? text : `${client}: ${text.replaceAll('\n', `\n${client}: `)}`;
}
