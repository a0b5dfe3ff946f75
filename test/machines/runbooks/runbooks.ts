/** Runs the code blocks of the operating guides as they are printed, in the order of each page. */

import { print, verify } from '../../support/report.js';
import { BACKUP } from './backup.js';
import { CERTIFICATES } from './certificates.js';
import { type CodeBlock, readCodeBlocks } from './code-blocks.js';
import { DEPLOYMENT } from './deployment.js';
import { MAINTENANCE } from './maintenance.js';
import { Operator } from './operator.js';
import { type Runbook, Section } from './section.js';

export const RUNBOOKS: readonly Runbook[] = [DEPLOYMENT, BACKUP, MAINTENANCE, CERTIFICATES];

/** Returns the blocks of the page for which the runbook gives no reason not to run them. */
export function listBlocksToRun({ page, notRun = [] }: Runbook): CodeBlock[] {
  return readCodeBlocks(page).filter((block) => !notRun.some(({ text }) => text === block.text));
}

/** @throws Error if a command fails, a command is left over, or data is lost */
export async function followRunbook(runbook: Runbook): Promise<void> {
  const operator = new Operator();
  const blocks = listBlocksToRun(runbook);
  try {
    await runbook.prepare?.(operator);
    for (const heading of new Set(blocks.map((block) => block.heading))) {
      const procedure = runbook.procedures[heading];
      if (procedure === undefined) throw new Error(`no procedure runs the blocks under "${heading}"`);
      for (const machine of operator.activeMachines) await operator.awaitIdle(machine);
      print(`\n# ${heading} (after ${Math.round(process.uptime())} s)`);
      const texts = blocks.filter((block) => block.heading === heading).map(({ text }) => text);
      const section = new Section(operator, texts);
      await procedure(operator, section);
      verify(section.remaining.length === 0, `every command under "${heading}" ran ${section.remaining.join('; ')}`);
    }
  } catch (error) {
    operator.printJournals();
    throw error;
  }
}
