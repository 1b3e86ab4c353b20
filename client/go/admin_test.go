package tollgate

import (
	"errors"
	"net/http"
	"strings"
	"testing"
)

func (m *mock) admin() *Admin { return must(NewAdmin(WithEndpoints(m.URL))) }

func TestUpsertOmitsUnsetFields(t *testing.T) {
	m := newMock(t, script{"a?b": {ok(`{"after":{"warnings":["unknown tier"]}}`)}})
	record := must(m.admin().UpsertClient(background, "a?b", ClientChange{Tier: new("Pro")}))
	expect(t, "map[tier:Pro] [unknown tier]", m.call("a?b", 0), record.Warnings)
}

func TestRetriedCreationMakesOneKey(t *testing.T) {
	m := newMock(t, script{"keys": {ok("{}"), ok(`{"issued":{"id":"k"},"key":"secret"}`)}})
	key := must(m.admin().CreateKey(background, KeyRequest{Client: "acme", ExpiresSeconds: 1}))
	expect(t, "k secret 1", key.ID, key.Secret.Reveal(), m.call("keys", 0)["expires_seconds"])
	expect(t, m.call("keys", 0)["idempotency_key"].(string), m.call("keys", 1)["idempotency_key"])
}

func TestUsageJoinsAllPages(t *testing.T) {
	last := func(w http.ResponseWriter, r *http.Request) {
		expect(t, "after=n&client=acme", r.URL.RawQuery)
		ok(`{"totals":[{"used":2}]}`)(w, r)
	}
	m := newMock(t, script{"history": {ok(`{"totals":[{"used":1}],"next":"n"}`), last}})
	totals := must(m.admin().Usage(background, UsageQuery{Client: "acme"})).Totals
	expect(t, "1 2", totals[0].Used, totals[1].Used)
}

func TestSecretAsIDIsNeverSent(t *testing.T) {
	m, secret := newMock(t, nil), "tg_"+strings.Repeat("s", 40)
	_, err := m.admin().RotateKey(background, secret, Rotation{})
	err = errors.Join(err, m.admin().RevokeKey(background, secret))
	expect(t, "false [] []", strings.Contains(err.Error(), secret), m.all("rotate"), m.all(secret))
}

func TestEmptyNameListsNoKeys(t *testing.T) {
	_, err := newMock(t, script{"keys": {ok(`{"keys":[{}]}`)}}).admin().ListKeys(background, "")
	expect(t, "bad_request", err.(*Error).Code)
}
