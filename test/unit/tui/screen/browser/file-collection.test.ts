import { expect } from 'chai';
import { FILE_COLLECTION } from '../../../../../tui/screen/browser/file-collection.js';
import { MemoryFiles } from '../../../../support/tui/memory-files.js';

describe("the browser's details of a file", () => {
  it("shows the time until the file expires, by the cluster's clock", async () => {
    const cluster = new MemoryFiles();
    cluster.set('export', '', { modified_at: 1000, age_ms: 2000, expires_at: 8000 });
    const details = await FILE_COLLECTION.describe?.({ cluster, options: {} } as never, 'export', {} as never);
    expect(details?.fields).to.deep.include(['expires', 'in 5s']);
  });
});
