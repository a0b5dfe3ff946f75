/** Runs a shell-only subcommand and prints its result or error. */
import type { GlobalOptions } from '../options.js';
import { EXIT, exitCodeOf } from '../plain/exit-code.js';
import type { OutputWriter } from '../plain/output.js';
import { renderJson, renderText } from '../plain/render.js';
import { standardError } from '../plain/standard-streams.js';
import { errorReply, successReply } from '../session/execute.js';

/** Resolves with the exit code. `format` renders the result as text, and `exitCodeFor` defaults to 0. */
export async function runAndReport<T>(
  command: string,
  { json }: Pick<GlobalOptions, 'json'>,
  out: OutputWriter,
  run: () => Promise<T>,
  format: (result: T) => string,
  exitCodeFor: (result: T) => number = () => EXIT.ok,
): Promise<number> {
  let result: T;
  try {
    result = await run();
  } catch (error) {
    return reportFailure(command, error, { json }, out);
  }
  await out.writeLine(json ? renderJson(successReply(command, { result }, null)) : format(result));
  return exitCodeFor(result);
}

/** Prints an error as one line on stderr, or as one JSON object on `out`. Returns the exit code. */
export async function reportFailure(
  command: string,
  error: unknown,
  { json }: Pick<GlobalOptions, 'json'>,
  out: OutputWriter,
): Promise<number> {
  const reply = errorReply(command, error, null);
  await (json ? out.writeLine(renderJson(reply)) : standardError().writeLine(renderText(reply, null)));
  return exitCodeOf(reply);
}

/** Prints an error as text on standard error, even with `--json`. Returns the exit code. */
export function reportFailureAsText(error: unknown): Promise<number> {
  return reportFailure('', error, { json: false }, standardError());
}
