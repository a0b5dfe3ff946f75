/** What Linux tells of processes in the files of /proc. */
import { readFileSync } from 'node:fs';
import { tryOr } from './control-flow.js';

/** The text of such a file; '' for a process that has ended, or that another user owns, and on other systems. */
export function readProcFile(file: string): string {
  return tryOr(() => readFileSync(`/proc/${file}`, 'latin1'), '');
}

/** Decodes /proc/<pid>/stat. Times are in clock ticks. An empty text counts as a zombie. */
export function parseProcStat(stat: string) {
  // The command name, field 2, is in parentheses and can contain some. proc(5) numbers the fields from 1.
  const fields = stat.slice(stat.lastIndexOf(')') + 2).split(' ');
  const field = (number: number) => fields[number - 3] ?? '';
  const [parent, userTicks, systemTicks] = [Number(field(4)), Number(field(14)), Number(field(15))];
  return { state: field(3) || 'Z', parent, userTicks, systemTicks, start: field(22) };
}
