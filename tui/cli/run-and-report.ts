/** Runs a shell-only subcommand and prints its result or error. */

import { errorReply, successReply } from '../commands/runtime/execute.js';
import { renderJson, renderText } from '../commands/runtime/render.js';
import type { GlobalOptions } from '../config/global-options.js';
import { EXIT, exitCodeOf } from '../line-mode/exit-code.js';
import type { OutputWriter } from '../line-mode/output-writer.js';
import { standardError } from '../line-mode/standard-streams.js';
import type { CommandPlace, Text } from '../syntax/advice.js';

/** Runs `run` and prints its result, as JSON or through `format`. Resolves with the exit code (default: 0). */
export async function runAndReport<T>(
  command: string,
  { json, place }: Pick<GlobalOptions, 'json' | 'place'>,
  out: OutputWriter,
  run: () => Promise<T>,
  format: (result: T) => Text,
  exitCodeFor: (result: T) => number = () => EXIT.ok,
): Promise<number> {
  let result: T;
  try {
    result = await run();
  } catch (error) {
    return reportFailure(command, error, { json, place }, out);
  }
  await out.writeLine(json ? renderJson(successReply(command, { result }, null)) : place.render(format(result)));
  return exitCodeFor(result);
}

/** Prints an error as one line on stderr, or as one JSON object on `out`. Returns the exit code. */
export async function reportFailure(
  command: string,
  error: unknown,
  { json, place }: Pick<GlobalOptions, 'json' | 'place'>,
  out: OutputWriter,
  extraDetails: object = {},
): Promise<number> {
  const { error: failure, ...rest } = errorReply(command, error, null, place);
  const reply = { ...rest, error: failure && { ...failure, details: { ...failure.details, ...extraDetails } } };
  await (json ? out.writeLine(renderJson(reply)) : standardError().writeLine(renderText(reply, null)));
  return exitCodeOf(reply);
}

/** Prints an error as text on standard error, even with `--json`. Returns the exit code. */
export function reportFailureAsText(error: unknown, place: CommandPlace): Promise<number> {
  return reportFailure('', error, { json: false, place }, standardError());
}
