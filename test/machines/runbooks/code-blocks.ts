/** Reads the code blocks of a page of the manual. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { projectRoot } from '../../mutations/project-files.js';

export interface CodeBlock {
  readonly heading: string;
  readonly text: string;
}

export interface PrintedCommand {
  /** The machine that the prompt names, such as `m2` in `m2$ concord health`, or ''. */
  readonly machineName: string;
  readonly text: string;
  /** The lines of output that the page shows after the command. */
  readonly output: string[];
}

const PROMPT = /^(\w*)\$ (.*)/s;

/** Returns the fenced blocks of `node/docs/<page>.md` in order, including those inside lists. */
export function readCodeBlocks(page: string): CodeBlock[] {
  const markdown = readFileSync(join(projectRoot(), 'node/docs', `${page}.md`), 'utf8');
  const blocks: CodeBlock[] = [];
  let heading = '';
  for (const [, title, indent, , body = ''] of markdown.matchAll(/^#+ ([^\n]+)|^( *)(```|~~~)[^\n]*\n(.*?)\n *\3/gms)) {
    if (title !== undefined) heading = title;
    else blocks.push({ heading, text: body.replace(new RegExp(`^${indent}`, 'gm'), '') });
  }
  return blocks;
}

/** Splits a block into commands. If the block has prompts, the lines without a prompt are output. */
export function parseCommands(block: string): PrintedCommand[] {
  const lines = block.split(/(?<!\\)\n/);
  if (!PROMPT.test(block)) return lines.map((text) => ({ machineName: '', text, output: [] }));
  const commands: PrintedCommand[] = [];
  for (const line of lines) {
    const [, machineName = '', text] = PROMPT.exec(line) ?? [];
    if (text === undefined) commands.at(-1)?.output.push(line);
    else commands.push({ machineName, text, output: [] });
  }
  return commands;
}
