# File replication: any node accepts a file and every node serves it, including nodes that were down during the write. A
# file that was removed while a node was down stays removed, and a corrupt copy is repaired.
version: 1
name: files
temp: true

steps:
  # Write a file to all three nodes. ${folder} is the directory of this batch file.
  - run: put ${folder}/plain.txt old.txt --w all
    within: 20s
    expect: { field: result.missing, equals: [] }

  # While n3 is down, write a second file and remove the first.
  - kill n3
  - run: put ${folder}/files.yaml docs/files.yaml @n1
    expect: { field: result.on, equals: [n1, n2] }
  - run: cat docs/files.yaml @n1
    capture: { text: result.text }
  - rm old.txt @n1

  # n3 restarts, fetches the file that it missed, and serves the same bytes.
  - start n3
  - run: stat docs/files.yaml
    within: 20s
    expect: { field: result.on, equals: [n1, n2, n3] }
  - run: cat docs/files.yaml @n3
    expect:
      all:
        - { field: result.from, equals: n3 }
        - { field: result.text, equals: "${text}" }
  - run: cat old.txt @n3
    expect: { error: NO_SUCH_FILE }

  # Flip a bit in the copy on n2. `verify` detects the corruption.
  - rot n2 docs/files.yaml
  - run: verify docs/files.yaml @n2
    expect: { field: result.0.bad, equals: 1 }
  # A read from n2 still returns the correct bytes.
  - run: cat docs/files.yaml @n2
    expect:
      all:
        - { field: result.from, equals: n2 }
        - { field: result.text, equals: "${text}" }
  # That read also made n2 repair its copy.
  - run: verify docs/files.yaml @n2
    within: 5s
    expect: { field: result.0.bad, equals: 0 }
