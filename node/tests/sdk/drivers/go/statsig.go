package main

import (
	"encoding/json"
	"time"

	statsig "github.com/statsig-io/go-sdk"
)

type statsigSdk struct{ client *statsig.Client }

func startStatsig(start request) (sdk, error) {
	statsig.InitializeGlobalOutputLogger(statsig.OutputLoggerOptions{}, nil)
	return statsigSdk{statsig.NewClientWithOptions(start.Key, &statsig.Options{
		API:                  "http://" + start.Address + "/v1",
		Environment:          statsig.Environment{Tier: "staging"},
		ConfigSyncInterval:   time.Second,
		IDListSyncInterval:   time.Second,
		StatsigLoggerOptions: statsig.StatsigLoggerOptions{DisableAllLogging: true},
		IPCountryOptions:     statsig.IPCountryOptions{Disabled: true},
	})}, nil
}

func (s statsigSdk) evaluate(flag flag, text json.RawMessage) answer {
	user := parse[statsig.User](text)
	switch flag.Type {
	case "gate":
		gate := s.client.GetGate(user, flag.Name)
		return answer{Value: gate.Value, Rule: gate.RuleID}
	case "config":
		config := s.client.GetConfig(user, flag.Name)
		return answer{Value: config.Value, Rule: config.RuleID}
	default:
		layer := s.client.GetLayer(user, flag.Name)
		return answer{Value: layer.Value, Rule: layer.RuleID}
	}
}

func (s statsigSdk) close() { s.client.Shutdown() }
