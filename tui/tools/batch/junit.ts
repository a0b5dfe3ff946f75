/** Formats the results of batches and drills as JUnit XML. It performs no I/O. */
import { redactSecrets } from '../../../protocol/secrets/secret-text.js';

export interface JunitCase {
  readonly name: string;
  /** Default: the name of the suite. */
  readonly classname?: string;
  /** An `error` means that the case reached no verdict. */
  readonly outcome: 'passed' | 'failure' | 'error' | 'skipped';
  /** Why the case has not passed, on one line. */
  readonly message?: string;
  /** The details of a failure, or the evidence of a case that has passed. */
  readonly text?: string;
  readonly ms?: number;
}

export interface JunitSuite {
  readonly name: string;
  readonly ms: number;
  readonly cases: readonly JunitCase[];
}

export function formatJunit(name: string, suites: readonly JunitSuite[]): string {
  const header = ['<?xml version="1.0" encoding="UTF-8"?>', `<testsuites name=${quote(name)}>`];
  return [...header, ...suites.flatMap(formatSuite), '</testsuites>', ''].join('\n');
}

function formatSuite({ name, ms, cases }: JunitSuite): string[] {
  const count = (wanted: JunitCase['outcome']) => cases.filter(({ outcome }) => outcome === wanted).length;
  const skipped = count('skipped') === 0 ? '' : ` skipped="${count('skipped')}"`;
  const counts = `tests="${cases.length}" failures="${count('failure')}" errors="${count('error')}"${skipped}`;
  return [
    `  <testsuite name=${quote(name)} ${counts} time="${toSeconds(ms)}">`,
    ...cases.map((each) => `    ${formatCase({ classname: name, ...each })}`),
    '  </testsuite>',
  ];
}

function formatCase({ name, classname = '', outcome, message = '', text = '', ms = 0 }: JunitCase): string {
  const start = `<testcase classname=${quote(classname)} name=${quote(name)} time="${toSeconds(ms)}"`;
  if (outcome === 'passed')
    return text === '' ? `${start}/>` : `${start}><system-out>${escapeXml(text)}</system-out></testcase>`;
  const end = text === '' ? '/>' : `>${escapeXml(text)}</${outcome}>`;
  return `${start}><${outcome} message=${quote(message)}${end}</testcase>`;
}

function toSeconds(ms: number): number {
  return Math.round(ms) / 1000;
}

function quote(text: string): string {
  return `"${escapeXml(text)}"`;
}

/** Escapes text for an XML element or attribute, replacing secrets and the characters that XML does not allow. */
function escapeXml(text: string): string {
  return (
    redactSecrets(text)
      // biome-ignore lint/suspicious/noControlCharactersInRegex: XML has no way to write them.
      .replace(/[\u0000-\u0008\u000b\u000c\u000e-\u001f\ufffe\uffff]|\p{Surrogate}/gu, '\uFFFD')
      .replace(/[&<>"\n\r\t]/g, (character) => `&#${character.charCodeAt(0)};`)
  );
}
