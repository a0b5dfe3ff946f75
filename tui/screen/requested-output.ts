/** Formats a reply for the TUI as `--json` or `--raw` requests. */
import type { Reply } from '../commands/runtime/reply.js';
import { rawValuesOf } from '../commands/runtime/reply-presentation.js';
import { renderJson, renderRawText } from '../line-mode/render.js';

/** Returns the lines that a shell prints to a terminal. Null without either flag, or if `--raw` has no value. */
export function formatRequestedOutput(reply: Reply): string[] | null {
  const { parsed } = reply;
  if (parsed?.flags.json === true) return [renderJson(reply)];
  const values = parsed !== undefined && reply.ok ? rawValuesOf(parsed, reply) : null;
  return values === null || values.length === 0 ? null : renderRawText(values).split(/\r?\n/);
}
