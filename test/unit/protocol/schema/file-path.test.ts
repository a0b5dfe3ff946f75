/** Tests which file paths are valid. */
import { expect } from 'chai';
import { describe, it } from 'mocha';
import { findPathProblem } from '../../../../protocol/schema/file-path.js';

describe('file path validation', () => {
  for (const path of ['a', 'docs/notes.txt', '...', 'a b/ü.txt', '東京/🗼', '.hidden', 'a'.repeat(1024)])
    it(`accepts ${path.slice(0, 20)}`, () => expect(findPathProblem(path)).to.equal(undefined));

  const invalidPaths: readonly (readonly [string, string])[] = [
    ['', 'is empty'],
    ['/etc/passwd', 'begins with /'],
    ['docs/', 'ends with /'],
    ['docs//notes', 'two consecutive slashes'],
    ['../up', 'the segment ".."'],
    ['a/./b', 'the segment "."'],
    ['a\nb', 'control character'],
    ['\ud800', 'surrogate'],
    ['ü'.repeat(513), 'is 1026 bytes long'],
  ];
  for (const [path, reason] of invalidPaths)
    it(`rejects ${JSON.stringify(path.slice(0, 20))}`, () => expect(findPathProblem(path)).to.include(reason));
});
