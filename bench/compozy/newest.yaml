compozy.yaml
name: newest
version: 0.1.0
runtime: { type: bun }
workflows:
  - source: ./plan.yaml
  - source: ./remember.yaml
<<- range $provider, $url := .providers >>
  - source: ./<< $provider >>.yaml
<<- end >>
models:
  - { provider: openai, model: model-of-openai, api_key: key-of-openai, api_url: "<< .providers.openai >>", default: true }
autoload: { enabled: true, include: [notes.yaml] }

--- notes.yaml
resource: memory
id: notes
type: message_count_based
max_messages: 100
persistence: { type: redis, ttl: 1h }

--- plan.yaml
id: plan
version: 0.1.0
agents:
  - id: guide
    instructions: "<< .instructions >>"
    actions: [{ id: act, prompt: "What can one do in {{ .workflow.input.city }}?" }]
tasks:
  - { id: weather, type: basic, agent: guide, action: act, on_success: { next: reviews } }
  - id: reviews
    type: parallel
    strategy: wait_all
    on_success: { next: analysis }
    tasks:
      - { id: review_0, type: basic, agent: guide, action: act }
      - { id: review_1, type: basic, agent: guide, action: act }
      - { id: review_2, type: basic, agent: guide, action: act }
  - id: analysis
    type: collection
    items: '["walk", "swim", "read", "cook"]'
    mode: parallel
    strategy: wait_all
    final: true
    task: { id: "analyze-{{ .index }}", type: basic, agent: guide, action: act }

--- remember.yaml
id: remember
version: 0.1.0
agents:
  - id: clerk
    instructions: Answer briefly.
    memory: [{ id: notes, key: "talk:{{ .workflow.input.city }}", mode: read-write }]
    actions: [{ id: act, prompt: Say hello }]
tasks:
  - { id: ask, type: basic, agent: clerk, action: act, on_success: { next: note } }
  - id: note
    type: memory
    operation: append
    memory_ref: notes
    key_template: "notes:{{ .workflow.input.city }}"
    payload: { role: user, content: hello }
    final: true
<< range $provider, $url := .providers >>
--- << $provider >>.yaml
id: << $provider >>
version: 0.1.0
agents:
  - id: agent-of-<< $provider >>
    instructions: Answer briefly.
    actions: [{ id: act, prompt: Say hello }]
    model: { provider: << $provider >>, model: model-of-<< $provider >>, api_key: key-of-<< $provider >>, api_url: "<< $url >>" }
tasks:
  - { id: ask, type: basic, agent: agent-of-<< $provider >>, action: act, final: true }
<< end >>
