# frozen_string_literal: true

require 'statsig'

# Statsig's SDK.
class Sdk
  GET = { 'gate' => :get_gate, 'config' => :get_config, 'layer' => :get_layer }.freeze

  def initialize(start)
    node = "http://#{start['address']}"
    options = StatsigOptions.new(
      { 'tier' => 'staging' },
      download_config_specs_url: "#{node}/v2/download_config_specs",
      log_event_url: "#{node}/v1/log_event",
      get_id_lists_url: "#{node}/v1/get_id_lists",
      rulesets_sync_interval: 1,
      idlists_sync_interval: 1
    )
    Statsig.initialize(start['key'], options)
  end

  def evaluate(flag, user)
    result = Statsig.public_send(GET[flag['type']], StatsigUser.new(user), flag['name'], nil)
    # The SDK catches its own errors, such as that for a missing attribute in a set.
    return { value: false, error: 'the SDK has failed' } unless result

    # A layer has no method that gives all its parameters.
    { value: result.instance_variable_get(:@value), rule: result.rule_id }
  end

  def close
    Statsig.shutdown
  end
end
