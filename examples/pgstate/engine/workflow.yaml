# A report in five stages. Tasks run concurrently, as soon as the tasks that they need have succeeded.
defaults:
  duration: 1s
  with:
    topic: heat pumps
    language: English

tasks:
  - id: outline
    prompt: Outline a report on {{.topic}}.

  - &research
    id: research-cost
    needs: [outline]
    prompt: Find sources on the {{.aspect}} of {{.topic}}.
    with: {aspect: cost}
  - <<: *research
    id: research-noise
    with: {aspect: noise}
  - <<: *research
    id: research-upkeep
    with: {aspect: upkeep}

  # Critical tasks change the workflow's state, so they run one at a time.
  - &draft
    id: draft-cost
    needs: [research-cost]
    critical: true
    prompt: Write the section on {{.aspect}} in {{.language}}.
    with: {aspect: cost}
  - <<: *draft
    id: draft-noise
    needs: [research-noise]
    with: {aspect: noise}
  - <<: *draft
    id: draft-upkeep
    needs: [research-upkeep]
    with: {aspect: upkeep}

  - id: check-facts
    needs: &drafts [draft-cost, draft-noise, draft-upkeep]
    prompt: Compare each claim with its source.
  - id: check-style
    needs: *drafts
    duration: 500ms
    prompt: Correct the {{.language}}.

  - id: translate
    needs: [check-facts, check-style]
    critical: true
    prompt: |
      Translate the report into {{.language}}.
      Keep all figures.
    with: {language: Portuguese}
