/** Helpers for documentation pages with generated sections, between `<!-- generated: name -->` and `<!-- end -->`. */
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { projectRoot } from '../../mutations/project-files.js';

/** Reads a documentation page. With UPDATE=1, first replaces its generated section `name` with `text`. */
export function readGeneratedPage(path: string, name: string, text: string): string {
  const file = join(projectRoot(), path);
  const page = readFileSync(file, 'utf8');
  if (process.env['UPDATE'] === '1') writeFileSync(file, replaceSection(page, name, text));
  return readFileSync(file, 'utf8');
}

/** Returns `page` with `text` as its generated section `name`. @throws Error if the page has no such section */
export function replaceSection(page: string, name: string, text: string): string {
  const begin = `<!-- generated: ${name} -->`;
  const start = page.indexOf(begin) + begin.length;
  const end = page.indexOf('<!-- end -->', start);
  if (!page.includes(begin) || end < 0) throw new Error(`the page has no generated section ${name}`);
  return `${page.slice(0, start)}\n${text}\n${page.slice(end)}`;
}
